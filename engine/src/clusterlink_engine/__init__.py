"""Engine of clusterlink, which keeps mirror topics on Apache Kafka offset-exact."""

__version__ = "0.6.0"

"""Readiness of a link for a failover: `survey` reads the clusters, `rules` judges, and `report` joins both."""

"""The libraries for Go."""

from functools import partial

from tests.applications import programs
from tests.comparison.library import ADAPTERS, Library

_FRANZ_GO, _KADM = "1.22.4", "1.20.0"
_SARAMA, _OLD_SARAMA = "1.62.0", "1.38.1"
_KAFKA_GO = "0.4.51"


def _adapter(tag, *packages, replace=""):
    return lambda: [programs.built(ADAPTERS / "golang", " ".join(packages), tag, replace)]


_library = partial(Library, needs=("go",))
_sarama = partial(
    _library,
    "sarama",
    producers=("default", "idempotent", "transactional"),
    consumers=("default", "read_committed"),
    copies=True,
)

LIBRARIES = [
    _library(
        "franz-go",
        _FRANZ_GO,
        _adapter(
            "franzgo",
            f"github.com/twmb/franz-go/pkg/kgo@v{_FRANZ_GO}",
            f"github.com/twmb/franz-go/pkg/kadm@v{_KADM}",
        ),
        producers=("default", "transactional"),
        consumers=("default", "read_committed", "marks"),
        is_idempotent=True,
        copies=True,
    ),
    _sarama(_SARAMA, _adapter("sarama", f"github.com/IBM/sarama@v{_SARAMA}")),
    _sarama(
        _OLD_SARAMA,
        _adapter(
            "sarama",
            f"github.com/IBM/sarama@v{_OLD_SARAMA}",
            replace=f"github.com/IBM/sarama=github.com/Shopify/sarama@v{_OLD_SARAMA}",
        ),
        kafka="3.9.2",  # Kafka 4 refuses its commits.
    ),
    _library(
        "kafka-go",
        _KAFKA_GO,
        _adapter("kafkago", f"github.com/segmentio/kafka-go@v{_KAFKA_GO}"),
        producers=("default", "acks-all"),
        consumers=("default", "explicit-commits"),
    ),
]

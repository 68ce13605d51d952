import java.time.Duration;
import java.util.Map;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Commits offset 1 of partition 0 in a transaction. If that fails, it aborts, and does the same for partition 1.
 * Arguments: bootstrap address, topic, and the name of both group and transactional id.
 */
public final class LostTransaction {
    public static void main(String[] arguments) {
        String topic = arguments[1], name = arguments[2];
        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0], "transactional.id", name);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            try {
                transact(producer, new TopicPartition(topic, 0), name);
            } catch (KafkaException error) {
                producer.abortTransaction();
                transact(producer, new TopicPartition(topic, 1), name);
            }
        }
    }

    private static void transact(KafkaProducer<String, String> producer, TopicPartition place, String group) {
        producer.beginTransaction();
        // A slow callback delays the network thread, so that the application's abort overtakes it.
        producer.send(
            new ProducerRecord<>(place.topic(), place.partition(), null, "copy"),
            (result, error) -> LockSupport.parkNanos(Duration.ofMillis(200).toNanos()));
        producer.sendOffsetsToTransaction(Map.of(place, new OffsetAndMetadata(1)), new ConsumerGroupMetadata(group));
        producer.commitTransaction();
    }
}

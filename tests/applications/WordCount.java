import java.io.FileReader;
import java.io.Reader;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Materialized;

/** Counts words through a repartition topic and a state store. Arguments: properties file, input, output. */
public final class WordCount {
    /** Time for each line and each word, so that the input and the repartition topic both have a backlog. */
    private static final long WORK_NANOS = 2_000_000;

    public static void main(String[] arguments) throws Exception {
        Properties settings = new Properties();
        try (Reader file = new FileReader(arguments[0])) {
            settings.load(file);
        }
        settings.put("default.key.serde", Serdes.StringSerde.class);
        settings.put("default.value.serde", Serdes.StringSerde.class);
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream(arguments[1])
            .peek((key, line) -> LockSupport.parkNanos(WORK_NANOS))
            .flatMapValues(line -> List.of(line.split(" ")))
            .groupBy((key, word) -> word, Grouped.as("words"))
            .aggregate(() -> "0", WordCount::add, Materialized.as("counts"))
            .toStream()
            .to(arguments[2]);
        KafkaStreams streams = new KafkaStreams(builder.build(), settings);
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
    }

    private static String add(String word, String same, String count) {
        LockSupport.parkNanos(WORK_NANOS);
        return Long.toString(Long.parseLong(count) + 1);
    }
}

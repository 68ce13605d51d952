import io.debezium.config.Configuration;
import io.debezium.relational.Tables;
import io.debezium.relational.ddl.DdlParser;
import io.debezium.relational.history.SchemaHistoryListener;
import io.debezium.storage.kafka.history.KafkaSchemaHistory;
import java.lang.reflect.Proxy;
import java.util.Map;

/**
 * Uses Debezium's schema history as a connector does: it recovers the history, and then adds to it.
 * Prints each recovered statement. Arguments: bootstrap servers, topic, new statements.
 */
public final class History {
    private static final Map<String, String> SERVER = Map.of("server", "shop");
    private static final Map<String, Integer> POSITION = Map.of("position", 1);

    public static void main(String[] arguments) throws Exception {
        Configuration settings = Configuration.create()
                .with(KafkaSchemaHistory.BOOTSTRAP_SERVERS, arguments[0])
                .with(KafkaSchemaHistory.TOPIC, arguments[1])
                .build();
        KafkaSchemaHistory history = new KafkaSchemaHistory();
        history.configure(settings, null, SchemaHistoryListener.NOOP, true);
        history.start();
        try {
            if (history.exists()) {
                history.recover(SERVER, POSITION, new Tables(), printingParser());
            }
            for (int index = 2; index < arguments.length; index++) {
                history.record(SERVER, POSITION, "shop", arguments[index]);
            }
        } finally {
            history.stop();
        }
    }

    /** The real parsers are in the connectors, which would need a database. */
    private static DdlParser printingParser() {
        Class<?>[] types = {DdlParser.class};
        return (DdlParser) Proxy.newProxyInstance(History.class.getClassLoader(), types, (proxy, method, values) -> {
            if (method.getName().equals("parse")) {
                System.out.println(values[0]);
            }
            return null;
        });
    }
}

import io.kroxylicious.proxy.KafkaProxy;
import io.kroxylicious.proxy.config.ConfigParser;
import io.kroxylicious.proxy.internal.config.Features;
import java.nio.file.Files;
import java.nio.file.Path;

/** Runs Kroxylicious with the settings in a file. Its runtime library has no main class. */
public class StartKroxylicious {
    public static void main(String[] arguments) throws Exception {
        var parser = new ConfigParser();
        var settings = parser.parseConfiguration(Files.readString(Path.of(arguments[0])));
        var proxy = new KafkaProxy(parser, settings, Features.defaultFeatures()).startup();
        System.out.println("Serving");
        proxy.block();
    }
}

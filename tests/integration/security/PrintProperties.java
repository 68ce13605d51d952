import java.io.FileInputStream;
import java.util.Properties;

/** Prints what Java reads in each file: one line, with keys and values as hexadecimal UTF-16. */
public class PrintProperties {
    public static void main(String[] files) throws Exception {
        for (String file : files) {
            Properties properties = new Properties();
            try (FileInputStream input = new FileInputStream(file)) {
                properties.load(input);
                properties.forEach((key, value) -> System.out.print(hex(key) + "=" + hex(value) + " "));
            } catch (IllegalArgumentException error) {
                System.out.print("invalid");
            }
            System.out.println();
        }
    }

    private static String hex(Object text) {
        StringBuilder digits = new StringBuilder();
        text.toString().chars().forEach(unit -> digits.append(String.format("%04x", unit)));
        return digits.toString();
    }
}

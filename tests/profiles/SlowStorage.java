import java.io.ByteArrayInputStream;
import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.InterruptedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import java.util.Optional;
import org.apache.kafka.server.log.remote.storage.LogSegmentData;
import org.apache.kafka.server.log.remote.storage.RemoteLogSegmentMetadata;
import org.apache.kafka.server.log.remote.storage.RemoteStorageException;
import org.apache.kafka.server.log.remote.storage.RemoteStorageManager;

/**
 * Remote storage in a directory, without a cache. The file "speed" in it has the latency of each read
 * in milliseconds, and its bytes per second.
 */
public class SlowStorage implements RemoteStorageManager {
    private Path directory;

    public void configure(Map<String, ?> settings) {
        directory = Path.of(settings.get("directory").toString());
    }

    public Optional<RemoteLogSegmentMetadata.CustomMetadata> copyLogSegmentData(
            RemoteLogSegmentMetadata segment, LogSegmentData data) throws RemoteStorageException {
        try {
            Files.copy(data.logSegment(), file(segment, "log"));
            Files.copy(data.offsetIndex(), file(segment, IndexType.OFFSET));
            Files.copy(data.timeIndex(), file(segment, IndexType.TIMESTAMP));
            if (data.transactionIndex().isPresent()) {
                Files.copy(data.transactionIndex().get(), file(segment, IndexType.TRANSACTION));
            }
            return Optional.empty();
        } catch (IOException error) {
            throw new RemoteStorageException(error);
        }
    }

    public InputStream fetchLogSegment(RemoteLogSegmentMetadata segment, int start) throws RemoteStorageException {
        try {
            String[] speed = Files.readString(directory.resolve("speed")).split(" ");
            InputStream stream = new SlowStream(file(segment, "log"), Long.parseLong(speed[0]), Long.parseLong(speed[1]));
            stream.skip(start);
            return stream;
        } catch (IOException error) {
            throw new RemoteStorageException(error);
        }
    }

    public InputStream fetchLogSegment(RemoteLogSegmentMetadata segment, int start, int end)
            throws RemoteStorageException {
        return fetchLogSegment(segment, start);
    }

    public InputStream fetchIndex(RemoteLogSegmentMetadata segment, IndexType type) throws RemoteStorageException {
        try {
            Path file = file(segment, type);
            return new ByteArrayInputStream(Files.exists(file) ? Files.readAllBytes(file) : new byte[0]);
        } catch (IOException error) {
            throw new RemoteStorageException(error);
        }
    }

    public void deleteLogSegmentData(RemoteLogSegmentMetadata segment) {}

    public void close() {}

    private Path file(RemoteLogSegmentMetadata segment, Object kind) {
        return directory.resolve(segment.remoteLogSegmentId().id() + "." + kind);
    }

    private static class SlowStream extends FileInputStream {
        private final long bytesPerSecond;
        private long dueNanos;

        SlowStream(Path file, long latencyMillis, long bytesPerSecond) throws IOException {
            super(file.toFile());
            this.bytesPerSecond = bytesPerSecond;
            dueNanos = System.nanoTime() + latencyMillis * 1_000_000;
        }

        public int read(byte[] buffer, int offset, int length) throws IOException {
            int count = super.read(buffer, offset, length);
            dueNanos += Math.max(count, 0) * 1_000_000_000L / bytesPerSecond;
            try {
                Thread.sleep(Math.max(dueNanos - System.nanoTime(), 0) / 1_000_000);
            } catch (InterruptedException error) {
                throw new InterruptedIOException();
            }
            return count;
        }
    }
}

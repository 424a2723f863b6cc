import java.nio.file.Files;
import java.nio.file.Path;
import java.util.concurrent.TimeUnit;

import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.recipes.locks.InterProcessSemaphoreV2;
import org.apache.curator.retry.RetryOneTime;

/**
 * SERVERS PATH mutex|two-slots MILLISECONDS: takes a lock in time, and holds it until standard input ends.
 * SERVERS PATH count STEPS FILE: once standard input ends, increments the number in a file under the lock.
 */
public class CuratorLock {
    public static void main(String[] arguments) throws Exception {
        try (var client = CuratorFrameworkFactory.newClient(arguments[0], new RetryOneTime(100))) {
            client.start();
            client.blockUntilConnected();
            var mutex = new InterProcessMutex(client, arguments[1]);
            long number = Long.parseLong(arguments[3]);
            if (arguments[2].equals("count")) {
                count(mutex, number, Path.of(arguments[4]));
                return;
            }
            boolean isHeld = arguments[2].equals("mutex")
                ? mutex.acquire(number, TimeUnit.MILLISECONDS)
                : new InterProcessSemaphoreV2(client, arguments[1], 2).acquire(number, TimeUnit.MILLISECONDS) != null;
            System.out.println(isHeld ? "held" : "busy");
            System.in.read();
        }
    }

    static void count(InterProcessMutex mutex, long steps, Path file) throws Exception {
        System.out.println("ready");
        System.in.read();
        for (long step = 0; step < steps; step++) {
            mutex.acquire();
            int count = Integer.parseInt(Files.readString(file).trim());
            Thread.sleep(10);
            Files.writeString(file, Integer.toString(count + 1));
            mutex.release();
        }
    }
}

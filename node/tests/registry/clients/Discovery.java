import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.HashMap;
import java.util.Map;
import java.util.stream.Collectors;

import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryForever;
import org.apache.curator.x.discovery.ServiceDiscoveryBuilder;
import org.apache.curator.x.discovery.ServiceInstance;
import org.apache.curator.x.discovery.details.JsonInstanceSerializer;

/**
 * SERVERS: answers each line of standard input with one line.
 * "add SERVICE ADDRESS PORT KIND" registers a server, "remove PORT" removes it, "list SERVICE" prints URLs.
 */
public class Discovery {
    public static void main(String[] arguments) throws Exception {
        var client = CuratorFrameworkFactory.newClient(arguments[0], 30_000, 30_000, new RetryForever(100));
        client.start();
        // The default serializer leaves `enabled` out.
        var discovery = ServiceDiscoveryBuilder.builder(Object.class).client(client).basePath("/services")
            .serializer(new JsonInstanceSerializer<>(Object.class, false)).build();
        var registered = new HashMap<String, ServiceInstance<Object>>();
        // The listener of `discovery.start()` does the same, but may restore a server that is being removed.
        client.getConnectionStateListenable().addListener((unused, state) -> {
            if (state == ConnectionState.RECONNECTED) {
                synchronized (registered) {
                    for (var instance : registered.values()) {
                        try {
                            discovery.registerService(instance);
                        } catch (Exception error) {
                            error.printStackTrace();
                        }
                    }
                }
            }
        });
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null;) {
            String[] words = line.split(" ");
            String answer = "done";
            synchronized (registered) {
                switch (words[0]) {
                    case "add" -> {
                        registered.put(words[3], instance(words[1], words[2], Integer.parseInt(words[3]), words[4]));
                        discovery.registerService(registered.get(words[3]));
                    }
                    case "remove" -> discovery.unregisterService(registered.remove(words[1]));
                    default -> answer = discovery.queryForInstances(words[1]).stream()
                        .map(ServiceInstance::buildUriSpec).sorted().collect(Collectors.joining(" "));
                }
            }
            System.out.println(answer);
        }
        System.exit(0);
    }

    static ServiceInstance<Object> instance(String name, String address, int port, String kind) throws Exception {
        var builder = ServiceInstance.builder().name(name).address(address);
        var spring = new org.springframework.cloud.zookeeper.discovery.ZookeeperInstance();
        var dubbo = new org.apache.dubbo.registry.zookeeper.ZookeeperInstance();
        spring.metadata = Map.of("instance_status", kind);
        dubbo.metadata = Map.of("dubbo.endpoints", "[{\"port\":" + port + ",\"protocol\":\"" + kind + "\"}]");
        return switch (kind) {
            case "tls" -> builder.sslPort(port).payload("text").build();
            case "disabled" -> builder.port(port).enabled(false).build();
            case "UP", "OUT_OF_SERVICE" -> builder.port(port).payload(spring).build();
            case "tri", "dubbo" -> builder.id(address + ":" + port).port(20880).payload(dubbo).build();
            default -> builder.port(port).build();
        };
    }
}

import io.lettuce.core.ClientOptions;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.SocketOptions;
import java.time.Duration;
import java.util.Arrays;
import java.util.Scanner;
import java.util.function.UnaryOperator;
import java.util.stream.Collectors;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.JedisSentinelPool;

/** Lettuce or Jedis through Sentinel. It stores each line of its input, and prints what it reads back. */
public class Sentinel {
    static final String ROUTERS = System.getenv("ROUTERS");
    static final String KEY = System.getenv("API_KEY");

    static UnaryOperator<String> lettuce() {
        var uri = RedisURI.create((KEY == null ? "redis" : "rediss") + "-sentinel://" + ROUTERS + "#atoll");
        if (KEY != null) {
            uri.setAuthentication(KEY);
            uri.getSentinels().forEach(sentinel -> sentinel.setAuthentication(KEY));
        }
        var silence = SocketOptions.TcpUserTimeoutOptions.builder().enable().tcpUserTimeout(Duration.ofSeconds(5)).build();
        var socket = SocketOptions.builder().connectTimeout(Duration.ofSeconds(2)).tcpUserTimeout(silence).build();
        var redis = RedisClient.create(uri);
        redis.setOptions(ClientOptions.builder().socketOptions(socket).build());
        var client = redis.connect().sync();
        return value -> {
            client.set("lettuce", value);
            return client.get("lettuce");
        };
    }

    static UnaryOperator<String> jedis() {
        var routers = Arrays.stream(ROUTERS.split(",")).map(HostAndPort::from).collect(Collectors.toSet());
        var config = DefaultJedisClientConfig.builder().password(KEY).ssl(KEY != null).build();
        var pool = new JedisSentinelPool("atoll", routers, config, config);
        return value -> {
            try (var client = pool.getResource()) {
                client.set("jedis", value);
                return client.get("jedis");
            }
        };
    }

    public static void main(String[] arguments) {
        UnaryOperator<String> store = null;
        for (var lines = new Scanner(System.in); lines.hasNextLine(); ) {
            var line = lines.nextLine();
            try {
                if (store == null) {
                    store = arguments[0].equals("lettuce") ? lettuce() : jedis();
                }
                System.out.println(store.apply(line));
            } catch (RuntimeException error) {
                System.out.println(error.toString().replace('\n', ' '));
            }
        }
        System.exit(0);
    }
}

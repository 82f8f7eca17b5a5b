package example.atoll;

/**
 * A key with its state, from a listing or a feed.
 *
 * @param key the key
 * @param state its latest state, which has no value if the key was deleted or has expired
 * @param expired in a feed, whether the key has no value because of its TTL
 */
public record KeyEntry(String key, KeyState state, boolean expired) {}

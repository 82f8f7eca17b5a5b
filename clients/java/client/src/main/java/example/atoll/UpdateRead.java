package example.atoll;

/**
 * What an update reads.
 *
 * @param state the state of the key
 * @param customExpiry a time or "never" if the bucket has a TTL and the expiry does not come from
 *     it, and otherwise empty
 */
record UpdateRead(KeyState state, String customExpiry) {}

package example.atoll;

import java.time.Duration;

/**
 * The properties of a bucket that decide how its keys are deleted and expire.
 *
 * @param deleteWins whether a delete wins over concurrent writes, as sessions require
 * @param ttl the default TTL of a write, or zero
 * @param touchInterval the time for which repeated touches write nothing, or zero
 */
public record BucketProperties(boolean deleteWins, Duration ttl, Duration touchInterval) {}

package example.atoll;

import java.time.Instant;
import java.util.Optional;

/**
 * Describes a key of a listing.
 *
 * @param key the key
 * @param siblingCount the number of versions, or 0 if the key was deleted after it was listed
 * @param bytes the size of all versions as a get returns them
 * @param storedBytes the size including the metadata of a CRDT
 * @param contentType present if all versions agree
 * @param type the type of a CRDT
 * @param lastModified the time of the latest write
 * @param expiresAt empty if any version never expires
 */
public record KeyDetails(
    String key,
    int siblingCount,
    long bytes,
    long storedBytes,
    Optional<String> contentType,
    Optional<String> type,
    Optional<Instant> lastModified,
    Optional<Instant> expiresAt) {}

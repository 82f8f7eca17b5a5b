package example.atoll;

/**
 * An acknowledged put or delete.
 *
 * @param context covers this write and the context that was sent with it
 * @param etag for {@link WriteOptions#ifMatch}; empty if the write left siblings, and in a batch
 * @param siblingCount the number of versions that the key has now, as far as the coordinator knows
 */
public record WriteResult(String context, String etag, int siblingCount)
    implements OperationResult {}

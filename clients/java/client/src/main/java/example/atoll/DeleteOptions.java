package example.atoll;

/** The options of a delete. */
public final class DeleteOptions extends WriteOptions<DeleteOptions> {
  DeleteOptions(Request request) {
    super(request);
  }

  /**
   * Removes exactly the versions of this {@link KeyState#context() context}. That of a read that
   * found nothing is refused.
   */
  public DeleteOptions context(String context) {
    request.context(context);
    return this;
  }
}

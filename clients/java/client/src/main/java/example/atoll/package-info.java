/**
 * The client of Atoll, an always-writeable, eventually consistent key-value store.
 *
 * <p>Build one {@link example.atoll.AtollClient}, share it among threads, and use its {@link
 * example.atoll.Bucket buckets}. Calls block. They retry, hedge and fail over within their timeout,
 * and a retried write counts once.
 *
 * <p>A failed call throws {@link example.atoll.AtollException}. An argument that cannot be sent
 * causes an {@link java.lang.IllegalArgumentException}. No method returns null, and none accepts it
 * unless its documentation says so.
 */
package example.atoll;

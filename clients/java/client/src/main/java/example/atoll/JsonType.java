package example.atoll;

import com.fasterxml.jackson.core.type.TypeReference;

/**
 * Names a generic type for any mapper, as in {@code state.json(new JsonType<List<Order>>() {})}.
 *
 * @param <T> the type of the value
 */
public abstract class JsonType<T> extends TypeReference<T> {
  /** Captures the type argument of the subclass. */
  protected JsonType() {}
}

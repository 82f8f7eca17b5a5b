package example.atoll;

import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.stream.Stream;

/**
 * An operation on a counter, register, set or map. Concurrent changes merge. A change is immutable
 * and atomic, and applies its removals first.
 *
 * <pre>{@code
 * Change.update("book", Change.increment(2)).andDrop("coupon")
 * }</pre>
 */
public abstract sealed class Change {
  private Change() {}

  /** Adds to a counter. The amount may be negative. */
  public static Change increment(long amount) {
    return new Increment(amount);
  }

  /** Sets a register to the JSON of a value, which may be null, or a counter to an integer. */
  public static Change assign(Object value) {
    return new Assignment(value);
  }

  /** Adds members to a set. */
  public static OfSet add(String... members) {
    return add(List.of(members));
  }

  /** Adds members to a set. Even without members, it creates an absent set. */
  public static OfSet add(Collection<String> members) {
    return new OfSet(join(List.of(), members), List.of());
  }

  /** Removes members from a set. */
  public static Change remove(String... members) {
    return remove(List.of(members));
  }

  /** Removes members from a set. */
  public static Change remove(Collection<String> members) {
    return new Removal("remove", members);
  }

  /** Changes a field of a map. Maps nest up to four levels deep. */
  public static OfMap update(String field, Change change) {
    return update(Map.of(field, change));
  }

  /** Changes fields of a map. Even without fields, it creates an absent map. */
  public static OfMap update(Map<String, ? extends Change> fields) {
    return new OfMap(fields, List.of());
  }

  /** Removes fields from a map. */
  public static Change drop(String... fields) {
    return drop(List.of(fields));
  }

  /** Removes fields from a map. */
  public static Change drop(Collection<String> fields) {
    return new Removal("drop", fields);
  }

  abstract Map<String, Object> document(Json json);

  boolean removes() {
    return false;
  }

  boolean assigns() {
    return false;
  }

  private static List<String> join(List<String> names, Collection<String> more) {
    return Stream.concat(names.stream(), more.stream().map(Arguments::unicode)).toList();
  }

  /** A change that adds members to a set, and can also remove some. */
  public static final class OfSet extends Change {
    private final List<String> added;
    private final List<String> removed;

    private OfSet(List<String> added, List<String> removed) {
      this.added = added;
      this.removed = removed;
    }

    /** Returns a change that also removes these members. */
    public OfSet andRemove(String... members) {
      return andRemove(List.of(members));
    }

    /** Returns a change that also removes these members. */
    public OfSet andRemove(Collection<String> members) {
      return new OfSet(added, join(removed, members));
    }

    @Override
    Map<String, Object> document(Json json) {
      return removed.isEmpty() ? Map.of("add", added) : Map.of("add", added, "remove", removed);
    }

    @Override
    boolean removes() {
      return !removed.isEmpty();
    }
  }

  /** A change that updates fields of a map, and can also drop some. */
  public static final class OfMap extends Change {
    private final Map<String, Change> updated;
    private final List<String> dropped;

    private OfMap(Map<String, ? extends Change> updated, List<String> dropped) {
      updated.keySet().forEach(Arguments::unicode);
      this.updated = Map.copyOf(updated);
      this.dropped = dropped;
    }

    /** Returns a change that also updates this field. A field can have only one update. */
    public OfMap andUpdate(String field, Change change) {
      Map<String, Change> fields = new HashMap<>(updated);
      Arguments.check(fields.put(field, change) == null, "a field has two updates");
      return new OfMap(fields, dropped);
    }

    /** Returns a change that also drops these fields. */
    public OfMap andDrop(String... fields) {
      return andDrop(List.of(fields));
    }

    /** Returns a change that also drops these fields. */
    public OfMap andDrop(Collection<String> fields) {
      return new OfMap(updated, join(dropped, fields));
    }

    @Override
    Map<String, Object> document(Json json) {
      Map<String, Object> fields = new TreeMap<>();
      updated.forEach((field, change) -> fields.put(field, change.document(json)));
      return dropped.isEmpty()
          ? Map.of("update", fields)
          : Map.of("update", fields, "drop", dropped);
    }

    @Override
    boolean removes() {
      return !dropped.isEmpty() || updated.values().stream().anyMatch(Change::removes);
    }

    @Override
    boolean assigns() {
      return updated.values().stream().anyMatch(Change::assigns);
    }
  }

  private static final class Increment extends Change {
    private final long amount;

    Increment(long amount) {
      this.amount = amount;
    }

    @Override
    Map<String, Object> document(Json json) {
      return Map.of("increment", amount);
    }
  }

  private static final class Assignment extends Change {
    private final Object value;

    Assignment(Object value) {
      this.value = value;
    }

    @Override
    Map<String, Object> document(Json json) {
      return Map.of("set", Json.embed(json.encode(value)));
    }

    @Override
    boolean assigns() {
      return true;
    }
  }

  /** It has no empty "add" or "update", which would create an absent set or map. */
  private static final class Removal extends Change {
    private final String operation;
    private final List<String> names;

    Removal(String operation, Collection<String> names) {
      this.operation = operation;
      this.names = join(List.of(), names);
    }

    @Override
    Map<String, Object> document(Json json) {
      return Map.of(operation, names);
    }

    @Override
    boolean removes() {
      return !names.isEmpty();
    }
  }
}

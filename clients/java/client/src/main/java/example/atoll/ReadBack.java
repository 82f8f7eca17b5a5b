package example.atoll;

import java.io.IOException;
import java.lang.annotation.Annotation;
import java.lang.reflect.AnnotatedElement;
import java.lang.reflect.Field;
import java.lang.reflect.Member;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.stream.Stream;

/**
 * Refuses a Kotlin object that would read back with other content, and without an error. For
 * example, Jackson writes {@code val isPaid} as "paid", and finds no such property when it reads.
 *
 * <p>A class does not show whether content is lost, because a constructor or setter may compute the
 * field again. So an object with a doubtful field is written and read on trial.
 *
 * @param doubts the fields that the mapper may not restore
 * @param trial converts without checks, and ignores unknown properties
 */
record ReadBack(List<Doubt> doubts, Json.Codec trial) {
  record Doubt(Field field, Method getter) {}

  /** A property that the mapper writes from this field or getter, which can be null. */
  record Property(String name, Member source, boolean isRead) {}

  static boolean isKotlinModule(Object introspector) {
    return introspector.getClass().getName().contains(".jackson.module.kotlin.");
  }

  /** Returns the check for a class, or nothing if it needs none. */
  static Optional<ReadBack> of(
      Class<?> type, List<Property> written, boolean hasKotlinModule, Json.Codec trial) {
    if (hasKotlinModule || !isKotlin(type)) {
      return Optional.empty();
    }
    List<Doubt> doubts = new ArrayList<>();
    for (Field field : fields(type)) {
      for (Property property : written) {
        if (!property.isRead()
            && property.source() instanceof Method getter
            && mayBeLost(field, getter)
            && !isListedAsIgnored(type, property.name())) {
          doubts.add(new Doubt(field, getter));
        }
      }
      unwrittenGetter(field, written)
          .filter(getter -> !isListedAsIgnored(type, field.getName()))
          .ifPresent(getter -> doubts.add(new Doubt(field, getter)));
    }
    doubts.removeIf(doubt -> !doubt.getter().trySetAccessible());
    return doubts.isEmpty() ? Optional.empty() : Optional.of(new ReadBack(doubts, trial));
  }

  void check(Object value) {
    Optional<Field> lost = findLost(value);
    if (lost.isPresent()) {
      throw new IllegalArgumentException(
          "the field %s of %s would not read back. "
                  .formatted(lost.get().getName(), value.getClass().getName())
              + "Pass a mapper with jackson-module-kotlin to objectMapper(), or set"
              + " atoll.use-application-mapper in Spring Boot.");
    }
  }

  private Optional<Field> findLost(Object value) {
    try {
      Object copy = trial.read(trial.write(value), value.getClass());
      for (Doubt doubt : doubts) {
        Object before = doubt.getter().invoke(value);
        Object after = doubt.getter().invoke(copy);
        // Not every class has equals().
        if (!Objects.deepEquals(before, after)
            && !Arrays.equals(trial.write(before), trial.write(after))) {
          return Optional.of(doubt.field());
        }
      }
      return Optional.empty();
    } catch (IOException | ReflectiveOperationException | RuntimeException e) {
      // A read with this class would fail, and so mislead nobody. Another class may read the value.
      return Optional.empty();
    }
  }

  private static boolean mayBeLost(Field field, Method getter) {
    // Kotlin adds a suffix for an internal property, and for a value class.
    String name = getter.getName().split("[$-]", 2)[0];
    String property = name.replaceFirst("^(get|is)", "");
    String stored = field.getName().replaceFirst("^_", "");
    if (isIgnored(field) || isIgnored(getter)) {
      return false;
    }
    return stored.equals(name) || stored.equalsIgnoreCase(property);
  }

  /** Jackson does not take Kotlin's {@code isOpen()} for a getter unless it returns a boolean. */
  private static Optional<Method> unwrittenGetter(Field field, List<Property> written) {
    if (isIgnored(field)) {
      return Optional.empty();
    }
    return Stream.of(field.getDeclaringClass().getMethods())
        .filter(method -> method.getName().equals(field.getName()))
        .filter(method -> method.getName().matches("is\\P{Ll}.*"))
        .filter(method -> method.getParameterCount() == 0 && !isIgnored(method))
        .filter(method -> !List.of(boolean.class, Boolean.class).contains(method.getReturnType()))
        .filter(method -> written.stream().noneMatch(one -> method.equals(one.source())))
        .findFirst();
  }

  private static List<Field> fields(Class<?> type) {
    return Stream.<Class<?>>iterate(type, Objects::nonNull, Class::getSuperclass)
        .filter(ReadBack::isKotlin)
        .flatMap(parent -> Stream.of(parent.getDeclaredFields()))
        .filter(field -> (field.getModifiers() & (Modifier.STATIC | Modifier.TRANSIENT)) == 0)
        .toList();
  }

  private static boolean isKotlin(Class<?> type) {
    return annotation(type, "kotlin.Metadata").isPresent();
  }

  private static boolean isIgnored(AnnotatedElement member) {
    return setting(member, "JsonIgnore", "value").equals(true)
        || setting(member, "JsonProperty", "access").toString().equals("READ_ONLY");
  }

  private static boolean isListedAsIgnored(Class<?> type, String property) {
    return JsonGuard.hierarchy(type)
        .map(parent -> setting(parent, "JsonIgnoreProperties", "value"))
        .anyMatch(value -> value instanceof String[] names && List.of(names).contains(property));
  }

  /** Reads an annotation of the application's Jackson, which the shaded jar cannot name. */
  private static Object setting(AnnotatedElement element, String annotation, String name) {
    Optional<Annotation> found =
        annotation(element, JsonGuard.JACKSON_2 + "annotation." + annotation);
    try {
      return found.isEmpty()
          ? ""
          : found.get().annotationType().getMethod(name).invoke(found.get());
    } catch (ReflectiveOperationException e) {
      throw new IllegalStateException(e);
    }
  }

  private static Optional<Annotation> annotation(AnnotatedElement element, String name) {
    return Stream.of(element.getAnnotations())
        .filter(annotation -> annotation.annotationType().getName().equals(name))
        .findFirst();
  }
}

package example.atoll;

import java.lang.annotation.Annotation;
import java.lang.reflect.AnnotatedElement;
import java.lang.reflect.Executable;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.Stream;

/**
 * Refuses the classes that a mapper would convert wrongly without an error. A mapper asks when it
 * first meets a class, at any depth of a value.
 */
final class JsonGuard {
  /** It is computed, because shading would rewrite a literal. */
  static final String JACKSON_2 = String.join(".", "com", "fasterxml", "jackson.");

  static final String JACKSON_3 = "tools.jackson.";

  private static final List<String> JACKSONS =
      List.of(JACKSON_2, JACKSON_3, Packaging.SHADED_PACKAGE);
  private static final List<String> OTHER_LIBRARIES =
      List.of("com.google.gson.", "jakarta.json.", "javax.json.", "org.json.");

  private static final String FOREIGN =
      " belongs to a JSON library that this client is not using. Pass the matching Jackson"
          + " mapper to objectMapper(), or set atoll.use-application-mapper in Spring Boot."
          + " For another library, store the JSON as a String.";

  private final String databindPackage;
  private final List<String> ownPackages;

  JsonGuard(Class<?> mapper, String annotationPackage) {
    databindPackage = mapper.getPackageName();
    ownPackages = List.of(databindPackage.replaceFirst("databind$", ""), annotationPackage);
  }

  /** Returns true if a refusal has caused this error of a read. Jackson keeps only its message. */
  static boolean isRefusal(Exception error) {
    return String.valueOf(error.getMessage()).contains(FOREIGN);
  }

  /** Refuses the numbers that JSON lacks, which a mapper would store as strings. */
  static void checkNumber(double number) {
    Arguments.check(Double.isFinite(number), "JSON has no NaN or infinity");
  }

  /** Refuses the client's own types, and annotations that the mapper would ignore. */
  void checkClass(Class<?> type) {
    if (Change.class.isAssignableFrom(type)) {
      throw new IllegalArgumentException("a Change is not a value: send it with change()");
    }
    if (type == KeyState.class || type == Version.class) {
      throw new IllegalArgumentException(
          "the result of a read is not a value: use its bytes(), text() or json()");
    }
    hierarchy(type)
        .filter(parent -> !parent.getName().startsWith("java.") && !isIn(JACKSONS, parent))
        .flatMap(parent -> elements(parent).stream())
        .forEach(element -> checkAnnotations(type, element));
  }

  /** Refuses a value of another library, unless the application has a converter for it. */
  void checkConverter(Class<?> type, Object converter) {
    if (converter.getClass().getName().startsWith(databindPackage)) {
      checkValue(type);
    }
  }

  void checkValue(Class<?> type) {
    if (hierarchy(type).noneMatch(parent -> isIn(ownPackages, parent))
        && hierarchy(type)
            .anyMatch(parent -> isIn(JACKSONS, parent) || isIn(OTHER_LIBRARIES, parent))) {
      throw foreign(type.getName());
    }
  }

  private void checkAnnotations(Class<?> type, AnnotatedElement element) {
    // An annotation of the application can bundle those of Jackson.
    List<Class<?>> found =
        annotations(element)
            .flatMap(one -> isIn(JACKSONS, one) ? Stream.of(one) : annotations(one))
            .toList();
    // A class that is written for both versions has each annotation twice.
    List<String> understood =
        found.stream().filter(one -> isIn(ownPackages, one)).map(Class::getSimpleName).toList();
    for (Class<?> annotation : found) {
      if (isIn(JACKSONS, annotation) && !understood.contains(annotation.getSimpleName())) {
        throw foreign("@" + annotation.getName() + " in " + type.getName());
      }
    }
  }

  private static IllegalArgumentException foreign(String subject) {
    return new IllegalArgumentException(subject + FOREIGN);
  }

  private static boolean isIn(List<String> packages, Class<?> type) {
    return packages.stream().anyMatch(type.getName()::startsWith);
  }

  private static Stream<Class<?>> annotations(AnnotatedElement element) {
    return Stream.of(element.getDeclaredAnnotations()).map(Annotation::annotationType);
  }

  static Stream<Class<?>> hierarchy(Class<?> type) {
    Stream<Class<?>> parents =
        Stream.concat(Stream.ofNullable(type.getSuperclass()), Stream.of(type.getInterfaces()));
    return Stream.concat(Stream.of(type), parents.flatMap(JsonGuard::hierarchy));
  }

  private static List<AnnotatedElement> elements(Class<?> type) {
    List<Executable> executables = new ArrayList<>(List.of(type.getDeclaredMethods()));
    executables.addAll(List.of(type.getDeclaredConstructors()));
    List<AnnotatedElement> elements = new ArrayList<>(executables);
    executables.forEach(executable -> elements.addAll(List.of(executable.getParameters())));
    elements.addAll(List.of(type.getDeclaredFields()));
    elements.add(type);
    return elements;
  }
}

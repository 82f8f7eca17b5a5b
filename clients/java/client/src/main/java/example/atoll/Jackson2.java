package example.atoll;

import com.fasterxml.jackson.annotation.JsonProperty;
import com.fasterxml.jackson.core.JsonGenerator;
import com.fasterxml.jackson.core.util.JsonGeneratorDelegate;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.DeserializationConfig;
import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.JsonDeserializer;
import com.fasterxml.jackson.databind.JsonSerializer;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.PropertyName;
import com.fasterxml.jackson.databind.SerializationConfig;
import com.fasterxml.jackson.databind.SerializationFeature;
import com.fasterxml.jackson.databind.SerializerProvider;
import com.fasterxml.jackson.databind.deser.BeanDeserializerModifier;
import com.fasterxml.jackson.databind.introspect.Annotated;
import com.fasterxml.jackson.databind.introspect.AnnotatedClass;
import com.fasterxml.jackson.databind.introspect.BeanPropertyDefinition;
import com.fasterxml.jackson.databind.introspect.NopAnnotationIntrospector;
import com.fasterxml.jackson.databind.module.SimpleModule;
import com.fasterxml.jackson.databind.ser.BeanPropertyWriter;
import com.fasterxml.jackson.databind.ser.BeanSerializerModifier;
import com.fasterxml.jackson.datatype.jsr310.JavaTimeModule;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.lang.reflect.Member;
import java.lang.reflect.Type;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.stream.Collectors;

/**
 * Converts values with Jackson 2. The shaded jar has this class twice: for its own relocated
 * Jackson, and for that of the application.
 */
final class Jackson2 implements Json.Codec {
  private static final JsonGuard GUARD =
      new JsonGuard(ObjectMapper.class, JsonProperty.class.getPackageName());

  private final ObjectMapper original;
  private volatile ObjectMapper guarded;

  /** Takes an {@link ObjectMapper}, or null for the default one. */
  Jackson2(Object mapper) {
    original = mapper == null ? Defaults.newMapper() : (ObjectMapper) mapper;
  }

  @Override
  public byte[] write(Object value) throws IOException {
    var output = new ByteArrayOutputStream();
    try (JsonGenerator generator = new NumberCheck(mapper().getFactory().createGenerator(output))) {
      mapper().writer().writeValue(generator, value);
    }
    return output.toByteArray();
  }

  @Override
  public <T> T read(byte[] value, Type type) throws IOException {
    return mapper().readValue(value, mapper().constructType(type));
  }

  /** The copy is made late, because an application may configure a mapper until its first use. */
  private ObjectMapper mapper() {
    if (guarded == null) {
      guarded = copy(original).registerModule(new Checks(new Trial(copy(original))));
    }
    return guarded;
  }

  private static ObjectMapper copy(ObjectMapper mapper) {
    try {
      return mapper.copy();
    } catch (IllegalStateException e) {
      // This subclass does not override copy(), and the copy constructor is protected.
      return new ObjectMapper(mapper) {
        private static final long serialVersionUID = 1;
      };
    }
  }

  /** It is a separate class so that an application with its own mapper needs no JavaTimeModule. */
  private static final class Defaults {
    static ObjectMapper newMapper() {
      return new ObjectMapper()
          .registerModule(new JavaTimeModule())
          .disable(SerializationFeature.WRITE_DATES_AS_TIMESTAMPS)
          .disable(DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES)
          .enable(DeserializationFeature.FAIL_ON_TRAILING_TOKENS);
    }
  }

  private static final class Checks extends SimpleModule {
    private static final long serialVersionUID = 1;

    private final transient Trial trial;

    Checks(Trial trial) {
      this.trial = trial;
    }

    @Override
    public void setupModule(SetupContext context) {
      context.appendAnnotationIntrospector(new ClassCheck());
      context.addBeanSerializerModifier(new WriteCheck(trial));
      context.addBeanDeserializerModifier(new ReadCheck());
    }
  }

  private static final class NumberCheck extends JsonGeneratorDelegate {
    NumberCheck(JsonGenerator generator) {
      // With false, nested values and trees pass through this class too.
      super(generator, false);
    }

    @Override
    public void writeNumber(double number) throws IOException {
      JsonGuard.checkNumber(number);
      super.writeNumber(number);
    }

    @Override
    public void writeNumber(float number) throws IOException {
      JsonGuard.checkNumber(number);
      super.writeNumber(number);
    }

    @Override
    public void writeArray(double[] numbers, int offset, int length) throws IOException {
      Arrays.stream(numbers, offset, offset + length).forEach(JsonGuard::checkNumber);
      super.writeArray(numbers, offset, length);
    }
  }

  private static final class ClassCheck extends NopAnnotationIntrospector {
    private static final long serialVersionUID = 1;

    @Override
    public Object findSerializer(Annotated element) {
      return check(element);
    }

    @Override
    public Object findKeySerializer(Annotated element) {
      return check(element);
    }

    @Override
    public Object findDeserializer(Annotated element) {
      return check(element);
    }

    @Override
    public Object findKeyDeserializer(Annotated element) {
      return check(element);
    }

    /** Jackson asks this before it inspects a bean, which can fail with a less helpful error. */
    @Override
    public Object findValueInstantiator(AnnotatedClass type) {
      GUARD.checkValue(type.getRawType());
      return null;
    }

    private static Object check(Annotated element) {
      if (element instanceof AnnotatedClass) {
        GUARD.checkClass(element.getRawType());
      }
      return null;
    }
  }

  private static final class WriteCheck extends BeanSerializerModifier {
    private static final long serialVersionUID = 1;

    private final transient Trial trial;

    WriteCheck(Trial trial) {
      this.trial = trial;
    }

    @Override
    public JsonSerializer<?> modifySerializer(
        SerializationConfig config, BeanDescription bean, JsonSerializer<?> converter) {
      GUARD.checkConverter(bean.getBeanClass(), converter);
      return converter;
    }

    /** At this stage, Jackson has removed the properties that it ignores. */
    @Override
    public List<BeanPropertyWriter> orderProperties(
        SerializationConfig config, BeanDescription bean, List<BeanPropertyWriter> writers) {
      boolean hasKotlinModule =
          config.getAnnotationIntrospector().allIntrospectors().stream()
              .anyMatch(ReadBack::isKotlinModule);
      Set<String> read = trial.readProperties(bean.getType());
      List<ReadBack.Property> written =
          writers.stream().map(writer -> describe(writer, read)).toList();
      Optional<ReadBack> check = ReadBack.of(bean.getBeanClass(), written, hasKotlinModule, trial);
      List<BeanPropertyWriter> checked = new ArrayList<>(writers);
      for (int i = 0; check.isPresent() && i < writers.size(); i++) {
        BeanPropertyWriter writer = writers.get(i);
        // One writer checks the whole object. The copy of a subclass would lose its behavior.
        if (writer.getClass() == BeanPropertyWriter.class) {
          checked.set(i, new CheckingWriter(writer, writer.getFullName(), check.get()));
          break;
        }
      }
      return checked;
    }

    private static ReadBack.Property describe(BeanPropertyWriter writer, Set<String> read) {
      Member source = writer.getMember() == null ? null : writer.getMember().getMember();
      return new ReadBack.Property(writer.getName(), source, read.contains(writer.getName()));
    }
  }

  private static final class CheckingWriter extends BeanPropertyWriter {
    private static final long serialVersionUID = 1;

    private final transient ReadBack readBack;

    CheckingWriter(BeanPropertyWriter writer, PropertyName name, ReadBack readBack) {
      super(writer, name);
      this.readBack = readBack;
    }

    @Override
    protected BeanPropertyWriter _new(PropertyName name) {
      return new CheckingWriter(this, name, readBack);
    }

    @Override
    public void serializeAsField(Object bean, JsonGenerator output, SerializerProvider context)
        throws Exception {
      super.serializeAsField(bean, output, context);
      readBack.check(bean);
    }

    @Override
    public void serializeAsElement(Object bean, JsonGenerator output, SerializerProvider context)
        throws Exception {
      super.serializeAsElement(bean, output, context);
      readBack.check(bean);
    }
  }

  /** The application's mapper without the checks. */
  private record Trial(ObjectMapper mapper) implements Json.Codec {
    @Override
    public byte[] write(Object value) throws IOException {
      return mapper.writeValueAsBytes(value);
    }

    @Override
    public <T> T read(byte[] value, Type type) throws IOException {
      return mapper
          .readerFor(mapper.constructType(type))
          .without(DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES)
          .readValue(value);
    }

    Set<String> readProperties(JavaType type) {
      try {
        BeanDescription bean = mapper.getDeserializationConfig().introspect(type);
        return bean.findProperties().stream()
            .filter(BeanPropertyDefinition::couldDeserialize)
            .map(BeanPropertyDefinition::getName)
            .collect(Collectors.toSet());
      } catch (RuntimeException e) {
        // A class that cannot be read can still be written.
        return Set.of();
      }
    }
  }

  private static final class ReadCheck extends BeanDeserializerModifier {
    private static final long serialVersionUID = 1;

    @Override
    public JsonDeserializer<?> modifyDeserializer(
        DeserializationConfig config, BeanDescription bean, JsonDeserializer<?> converter) {
      GUARD.checkConverter(bean.getBeanClass(), converter);
      return converter;
    }
  }
}

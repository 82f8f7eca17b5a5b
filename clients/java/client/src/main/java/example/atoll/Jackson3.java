package example.atoll;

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
import tools.jackson.core.JacksonException;
import tools.jackson.core.JsonGenerator;
import tools.jackson.core.util.JsonGeneratorDelegate;
import tools.jackson.databind.BeanDescription;
import tools.jackson.databind.DeserializationConfig;
import tools.jackson.databind.DeserializationFeature;
import tools.jackson.databind.JavaType;
import tools.jackson.databind.ObjectMapper;
import tools.jackson.databind.PropertyName;
import tools.jackson.databind.SerializationConfig;
import tools.jackson.databind.SerializationContext;
import tools.jackson.databind.ValueDeserializer;
import tools.jackson.databind.ValueSerializer;
import tools.jackson.databind.cfg.MapperConfig;
import tools.jackson.databind.deser.ValueDeserializerModifier;
import tools.jackson.databind.introspect.Annotated;
import tools.jackson.databind.introspect.AnnotatedClass;
import tools.jackson.databind.introspect.BeanPropertyDefinition;
import tools.jackson.databind.introspect.ClassIntrospector;
import tools.jackson.databind.introspect.NopAnnotationIntrospector;
import tools.jackson.databind.module.SimpleModule;
import tools.jackson.databind.ser.BeanPropertyWriter;
import tools.jackson.databind.ser.ValueSerializerModifier;

/** Converts values with the application's Jackson 3. It is loaded only for such a mapper. */
final class Jackson3 implements Json.Codec {
  /** Jackson 3 shares its core annotations with Jackson 2. */
  private static final JsonGuard GUARD =
      new JsonGuard(ObjectMapper.class, JsonGuard.JACKSON_2 + "annotation");

  private final ObjectMapper mapper;

  Jackson3(Object original) {
    var trial = new Trial((ObjectMapper) original);
    mapper = trial.mapper().rebuild().addModule(new Checks(trial)).build();
  }

  @Override
  public byte[] write(Object value) throws IOException {
    var output = new ByteArrayOutputStream();
    try (JsonGenerator generator = new NumberCheck(mapper.createGenerator(output))) {
      mapper.writeValue(generator, value);
    } catch (JacksonException e) {
      throw new IOException(e.getMessage(), e);
    }
    return output.toByteArray();
  }

  @Override
  public <T> T read(byte[] value, Type type) throws IOException {
    try {
      return mapper.readValue(value, mapper.constructType(type));
    } catch (JacksonException e) {
      throw new IOException(e.getMessage(), e);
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
      context.addSerializerModifier(new WriteCheck(trial));
      context.addDeserializerModifier(new ReadCheck());
    }
  }

  private static final class NumberCheck extends JsonGeneratorDelegate {
    NumberCheck(JsonGenerator generator) {
      // With false, nested values and trees pass through this class too.
      super(generator, false);
    }

    @Override
    public JsonGenerator writeNumber(double number) {
      JsonGuard.checkNumber(number);
      return super.writeNumber(number);
    }

    @Override
    public JsonGenerator writeNumber(float number) {
      JsonGuard.checkNumber(number);
      return super.writeNumber(number);
    }

    @Override
    public JsonGenerator writeArray(double[] numbers, int offset, int length) {
      Arrays.stream(numbers, offset, offset + length).forEach(JsonGuard::checkNumber);
      return super.writeArray(numbers, offset, length);
    }
  }

  private static final class ClassCheck extends NopAnnotationIntrospector {
    private static final long serialVersionUID = 1;

    @Override
    public Object findSerializer(MapperConfig<?> config, Annotated element) {
      return check(element);
    }

    @Override
    public Object findKeySerializer(MapperConfig<?> config, Annotated element) {
      return check(element);
    }

    @Override
    public Object findDeserializer(MapperConfig<?> config, Annotated element) {
      return check(element);
    }

    @Override
    public Object findKeyDeserializer(MapperConfig<?> config, Annotated element) {
      return check(element);
    }

    /** Jackson asks this before it inspects a bean, which can fail with a less helpful error. */
    @Override
    public Object findValueInstantiator(MapperConfig<?> config, AnnotatedClass type) {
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

  private static final class WriteCheck extends ValueSerializerModifier {
    private static final long serialVersionUID = 1;

    private final transient Trial trial;

    WriteCheck(Trial trial) {
      this.trial = trial;
    }

    @Override
    public ValueSerializer<?> modifySerializer(
        SerializationConfig config, BeanDescription.Supplier bean, ValueSerializer<?> converter) {
      GUARD.checkConverter(bean.getBeanClass(), converter);
      return converter;
    }

    /** At this stage, Jackson has removed the properties that it ignores. */
    @Override
    public List<BeanPropertyWriter> orderProperties(
        SerializationConfig config,
        BeanDescription.Supplier bean,
        List<BeanPropertyWriter> writers) {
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
    private final ReadBack readBack;

    CheckingWriter(BeanPropertyWriter writer, PropertyName name, ReadBack readBack) {
      super(writer, name);
      this.readBack = readBack;
    }

    @Override
    protected BeanPropertyWriter _new(PropertyName name) {
      return new CheckingWriter(this, name, readBack);
    }

    @Override
    public void serializeAsProperty(Object bean, JsonGenerator output, SerializationContext context)
        throws Exception {
      super.serializeAsProperty(bean, output, context);
      readBack.check(bean);
    }

    @Override
    public void serializeAsElement(Object bean, JsonGenerator output, SerializationContext context)
        throws Exception {
      super.serializeAsElement(bean, output, context);
      readBack.check(bean);
    }
  }

  /** The application's mapper without the checks. */
  private record Trial(ObjectMapper mapper) implements Json.Codec {
    @Override
    public byte[] write(Object value) {
      return mapper.writeValueAsBytes(value);
    }

    @Override
    public <T> T read(byte[] value, Type type) {
      return mapper
          .readerFor(mapper.constructType(type))
          .without(DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES)
          .readValue(value);
    }

    Set<String> readProperties(JavaType type) {
      try {
        ClassIntrospector classes = mapper.deserializationConfig().classIntrospectorInstance();
        BeanDescription bean =
            classes.introspectForDeserialization(type, classes.introspectClassAnnotations(type));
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

  private static final class ReadCheck extends ValueDeserializerModifier {
    private static final long serialVersionUID = 1;

    @Override
    public ValueDeserializer<?> modifyDeserializer(
        DeserializationConfig config,
        BeanDescription.Supplier bean,
        ValueDeserializer<?> converter) {
      GUARD.checkConverter(bean.getBeanClass(), converter);
      return converter;
    }
  }
}

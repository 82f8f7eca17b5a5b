package example.atoll;

import java.io.IOException;
import java.lang.reflect.Type;
import tools.jackson.core.JacksonException;
import tools.jackson.databind.BeanDescription;
import tools.jackson.databind.DeserializationConfig;
import tools.jackson.databind.ObjectMapper;
import tools.jackson.databind.SerializationConfig;
import tools.jackson.databind.ValueDeserializer;
import tools.jackson.databind.ValueSerializer;
import tools.jackson.databind.cfg.MapperConfig;
import tools.jackson.databind.deser.ValueDeserializerModifier;
import tools.jackson.databind.introspect.Annotated;
import tools.jackson.databind.introspect.AnnotatedClass;
import tools.jackson.databind.introspect.NopAnnotationIntrospector;
import tools.jackson.databind.module.SimpleModule;
import tools.jackson.databind.ser.ValueSerializerModifier;

/** Converts values with the application's Jackson 3. It is loaded only for such a mapper. */
final class Jackson3 implements Json.Codec {
  /** Jackson 3 shares its core annotations with Jackson 2. */
  private static final JsonGuard GUARD =
      new JsonGuard(ObjectMapper.class, JsonGuard.JACKSON_2 + "annotation");

  private final ObjectMapper mapper;

  Jackson3(Object original) {
    mapper = ((ObjectMapper) original).rebuild().addModule(new Checks()).build();
  }

  @Override
  public byte[] write(Object value) throws IOException {
    try {
      return mapper.writeValueAsBytes(value);
    } catch (JacksonException e) {
      throw new IOException(e.getMessage(), e);
    }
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

    @Override
    public void setupModule(SetupContext context) {
      context.appendAnnotationIntrospector(new ClassCheck());
      context.addSerializerModifier(new WriteCheck());
      context.addDeserializerModifier(new ReadCheck());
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

    @Override
    public ValueSerializer<?> modifySerializer(
        SerializationConfig config, BeanDescription.Supplier bean, ValueSerializer<?> converter) {
      GUARD.checkConverter(bean.getBeanClass(), converter);
      return converter;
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

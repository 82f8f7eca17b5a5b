package example.atoll.spring;

import jakarta.servlet.DispatcherType;
import java.util.function.Consumer;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingClass;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.web.server.Cookie;
import org.springframework.boot.web.servlet.DelegatingFilterProxyRegistrationBean;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.core.env.Environment;
import org.springframework.session.web.http.CookieSerializer;
import org.springframework.session.web.http.DefaultCookieSerializer;
import org.springframework.session.web.http.SessionRepositoryFilter;

/**
 * Registers the session filter, and applies the cookie's properties. Spring Boot 3 does this
 * itself. Spring Boot 4 does it in an optional module, without which a property such as {@code
 * secure} would be ignored.
 */
@Configuration(proxyBeanMethods = false)
@ConditionalOnMissingClass({
  ServletSessionConfiguration.OF_BOOT_3,
  ServletSessionConfiguration.OF_BOOT_4
})
class ServletSessionConfiguration {
  static final String OF_BOOT_3 =
      "org.springframework.boot.autoconfigure.session.SessionAutoConfiguration";
  static final String OF_BOOT_4 =
      "org.springframework.boot.session.autoconfigure.SessionAutoConfiguration";

  /** The constant of this name is in a class that cannot be loaded without Spring Security. */
  private static final String REMEMBER_ME_LOGIN_ATTR =
      "org.springframework.session.security.web.authentication.SpringSessionRememberMeServices"
          + "REMEMBER_ME_LOGIN_ATTR";

  @Bean
  DelegatingFilterProxyRegistrationBean sessionRepositoryFilterRegistration() {
    var registration = new DelegatingFilterProxyRegistrationBean("springSessionRepositoryFilter");
    registration.setDispatcherTypes(
        DispatcherType.REQUEST, DispatcherType.ASYNC, DispatcherType.ERROR);
    registration.setOrder(SessionRepositoryFilter.DEFAULT_ORDER);
    return registration;
  }

  @Bean
  @ConditionalOnMissingBean
  CookieSerializer cookieSerializer(Environment environment) {
    Cookie cookie =
        Binder.get(environment).bindOrCreate("server.servlet.session.cookie", Cookie.class);
    var serializer = new DefaultCookieSerializer();
    ifSet(cookie.getName(), serializer::setCookieName);
    ifSet(cookie.getDomain(), serializer::setDomainName);
    ifSet(cookie.getPath(), serializer::setCookiePath);
    ifSet(cookie.getHttpOnly(), serializer::setUseHttpOnlyCookie);
    ifSet(cookie.getSecure(), serializer::setUseSecureCookie);
    ifSet(cookie.getPartitioned(), serializer::setPartitioned);
    ifSet(cookie.getMaxAge(), age -> serializer.setCookieMaxAge(Math.toIntExact(age.toSeconds())));
    ifSet(cookie.getSameSite(), sameSite -> serializer.setSameSite(sameSite.attributeValue()));
    serializer.setRememberMeRequestAttribute(REMEMBER_ME_LOGIN_ATTR);
    return serializer;
  }

  private static <T> void ifSet(T value, Consumer<T> setter) {
    if (value != null) {
      setter.accept(value);
    }
  }
}

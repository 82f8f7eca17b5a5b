package shop;

import jakarta.servlet.http.HttpSession;
import java.io.Serializable;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.locks.LockSupport;
import org.springframework.context.annotation.Bean;
import org.springframework.security.core.userdetails.User;
import org.springframework.security.core.userdetails.UserDetailsService;
import org.springframework.stereotype.Component;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RequestParam;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.context.annotation.SessionScope;
import org.springframework.web.servlet.mvc.method.annotation.StreamingResponseBody;

/** What the tests add to the README's shop: customers, and pages that use the session. */
@RestController
class Accounts {
  @Component
  @SessionScope
  static class Clicks implements Serializable {
    private int count;

    public int add() {
      return ++count;
    }
  }

  private final Clicks clicks;

  Accounts(Clicks clicks) {
    this.clicks = clicks;
  }

  @Bean
  static UserDetailsService customers() {
    return name -> User.withUsername(name).password("{noop}password").build();
  }

  @GetMapping("/attributes")
  List<String> attributes(HttpSession session) {
    return Collections.list(session.getAttributeNames());
  }

  @GetMapping("/set")
  void set(HttpSession session, @RequestParam String name, @RequestParam long delayMs)
      throws InterruptedException {
    Thread.sleep(delayMs);
    session.setAttribute(name, System.nanoTime());
  }

  @GetMapping("/async")
  Callable<String> async(HttpSession session, String name, long delayMs) {
    return () -> {
      set(session, name, delayMs);
      return "ok";
    };
  }

  @GetMapping("/stream")
  StreamingResponseBody stream(HttpSession session, String name, long delayMs) {
    return body -> {
      LockSupport.parkNanos(delayMs * 1_000_000);
      session.setAttribute(name, 1);
      body.write('.');
      body.flush();
      session.setAttribute(name + "-late", 2);
    };
  }

  @GetMapping("/click")
  String click() {
    return String.valueOf(clicks.add());
  }
}

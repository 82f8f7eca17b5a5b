package shop;

import jakarta.servlet.http.HttpSession;
import java.util.Collections;
import java.util.List;
import org.springframework.context.annotation.Bean;
import org.springframework.security.core.userdetails.User;
import org.springframework.security.core.userdetails.UserDetailsService;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RequestParam;
import org.springframework.web.bind.annotation.RestController;

/** What the tests add to the README's shop: customers, and pages that use the session. */
@RestController
class Accounts {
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
}

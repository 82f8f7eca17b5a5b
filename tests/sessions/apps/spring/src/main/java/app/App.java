package app;

import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpSession;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.cache.CacheManager;
import org.springframework.cache.annotation.EnableCaching;
import org.springframework.data.redis.core.StringRedisTemplate;
import org.springframework.http.HttpStatus;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RequestParam;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.server.ResponseStatusException;

/** install.py writes the recipe to SessionConfiguration.java. */
@SpringBootApplication
@EnableCaching
@RestController
public class App {
    private final CacheManager caches;
    private final StringRedisTemplate redis;

    App(CacheManager caches, StringRedisTemplate redis) {
        this.caches = caches;
        this.redis = redis;
    }

    public static void main(String[] arguments) {
        SpringApplication.run(App.class, arguments);
    }

    @GetMapping("/form")
    void form(HttpSession session) {
        session.setAttribute("note", "none");
    }

    @GetMapping("/login")
    void login(HttpServletRequest request, HttpSession session, @RequestParam String user) {
        request.changeSessionId();
        session.setAttribute("user", user);
    }

    @GetMapping("/me")
    String me(HttpServletRequest request) {
        HttpSession session = loggedIn(request);
        return session.getAttribute("user") + " " + session.getAttribute("note");
    }

    @GetMapping("/note")
    void note(HttpServletRequest request, @RequestParam String text) {
        loggedIn(request).setAttribute("note", text);
    }

    @GetMapping("/logout")
    void logout(HttpServletRequest request) {
        loggedIn(request).invalidate();
    }

    @GetMapping("/work")
    void work() {
        caches.getCache("shop").put("price", 5);
        redis.opsForList().rightPush("jobs", "mail");
    }

    @GetMapping("/clear")
    void clear() {
        caches.getCache("shop").invalidate();
    }

    private static HttpSession loggedIn(HttpServletRequest request) {
        HttpSession session = request.getSession(false);
        if (session == null || session.getAttribute("user") == null) {
            throw new ResponseStatusException(HttpStatus.UNAUTHORIZED);
        }
        return session;
    }
}

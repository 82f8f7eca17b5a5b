package app;

import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpSession;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.http.HttpStatus;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RequestParam;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.server.ResponseStatusException;

@SpringBootApplication
@RestController
public class App {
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

    private static HttpSession loggedIn(HttpServletRequest request) {
        HttpSession session = request.getSession(false);
        if (session == null || session.getAttribute("user") == null) {
            throw new ResponseStatusException(HttpStatus.UNAUTHORIZED);
        }
        return session;
    }
}

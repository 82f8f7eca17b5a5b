// Express with express-session, on any store.
import express from "express";
import session from "express-session";

export function serve(store) {
  const app = express();
  // Stored before the answer begins. Otherwise express-session sends the status first, whatever becomes of the write.
  const save = (request, response, next) => request.session.save((error) => (error ? next(error) : response.end()));

  app.use(session({ store, secret: "for tests", resave: false, saveUninitialized: false, rolling: true, cookie: { maxAge: 1_800_000 } }));
  app.get("/form", (request, response, next) => {
    request.session.note = "none";
    save(request, response, next);
  });
  app.get("/login", (request, response, next) => {
    const { note } = request.session;
    request.session.regenerate((error) => {
      if (error) return next(error);
      Object.assign(request.session, { note, user: request.query.user });
      save(request, response, next);
    });
  });
  app.use((request, response, next) => (request.session.user ? next() : response.sendStatus(401)));
  app.get("/me", (request, response) => response.send(`${request.session.user} ${request.session.note}`));
  app.get("/note", (request, response, next) => {
    request.session.note = request.query.text;
    save(request, response, next);
  });
  app.get("/logout", (request, response, next) => request.session.destroy((error) => (error ? next(error) : response.end())));
  app.listen(process.env.PORT, "127.0.0.1");
}

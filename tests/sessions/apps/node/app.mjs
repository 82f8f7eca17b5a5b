// Express. install.py writes the recipe to sessions.mjs.
import express from "express";
import { createClient } from "redis";
import { logIn, sessions } from "./sessions.mjs";

const app = express();
const save = (request, response, next) => request.session.save((error) => (error ? next(error) : response.end()));
const onOtherServer = (work) => async (_request, response) => {
  const client = await createClient({ url: process.env.REDIS_URL }).connect();
  await work(client);
  await client.close();
  response.end();
};
const work = (client) => client.multi().set("price", "5").rPush("jobs", "mail").exec();
const clear = (client) => client.flushDb();

app.use(sessions);
app.get("/form", (request, response, next) => {
  request.session.note = "none";
  save(request, response, next);
});
app.get("/login", (request, response, next) => logIn(request, response, next, request.query.user));
app.use((request, response, next) => (request.session.user ? next() : response.sendStatus(401)));
app.get(["/", "/me"], (request, response) => response.send(`${request.session.user} ${request.session.note ?? "none"}`));
app.get("/note", (request, response, next) => {
  request.session.note = request.query.text;
  save(request, response, next);
});
app.get("/logout", (request, response, next) => request.session.destroy((error) => (error ? next(error) : response.end())));
app.get("/work", onOtherServer(work));
app.get("/clear", onOtherServer(clear));
app.listen(process.env.PORT, "127.0.0.1");

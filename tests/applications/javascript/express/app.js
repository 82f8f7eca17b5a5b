const express = require('express');
const { addItem, carts, checkOut, currentUser, linesOf, logIn, logOut } = require('./shop.js');

const app = express().use(express.json());

app.post('/login', async (request, response) => {
  response.cookie('session', await logIn(request.body.user)).end();
});

app.use(async (request, response, next) => {
  request.sessionId = request.headers.cookie?.match(/session=([^;]*)/)?.[1];
  request.user = await currentUser(request.sessionId);
  if (request.user) next();
  else response.sendStatus(401);
});

app.get('/cart', async ({ user }, response) => {
  response.json(linesOf(await carts.get(user)));
});

app.post('/add', async ({ user, body }, response) => {
  await addItem(user, 'book', body.quantity, body.click);
  response.end();
});

app.post('/checkout', async ({ user }, response) => {
  response.json({ order: await checkOut(user, await carts.get(user)) });
});

app.post('/logout', async ({ sessionId }, response) => {
  await logOut(sessionId);
  response.end();
});

module.exports = app;

import { cookies } from 'next/headers';
import { addItem, carts, checkOut, currentUser, logIn, logOut } from '../../../shop.js';

export async function POST(request, { params }) {
  const { action } = await params;
  const form = await request.json();
  const jar = await cookies();
  if (action === 'login') {
    jar.set('session', await logIn(form.user));
    return Response.json({});
  }
  const id = jar.get('session')?.value;
  const user = await currentUser(id);
  if (!user) return Response.json({}, { status: 401 });
  if (action === 'checkout') return Response.json({ order: await checkOut(user, await carts.get(user)) });
  if (action === 'add') await addItem(user, 'book', form.quantity, form.click);
  if (action === 'logout') await logOut(id);
  return Response.json({});
}

import { cookies } from 'next/headers';
import { carts, currentUser, linesOf } from '../../shop.js';

export default async function Page() {
  const user = await currentUser((await cookies()).get('session')?.value);
  if (!user) return <p>logged out</p>;
  return <p>{`${user} has ${linesOf(await carts.get(user)).book ?? 0} books`}</p>;
}

import { Suspense } from 'react';
import Account from './account.js';

export default function Page() {
  return <Suspense><Account /></Suspense>;
}

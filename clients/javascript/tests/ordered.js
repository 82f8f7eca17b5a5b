import { Client as RandomClient } from 'atoll-client';

/** A client that starts at its first endpoint, so that a test can give each endpoint a part. */
export class Client extends RandomClient {
  constructor(options) {
    const { random } = Math;
    Math.random = () => 0;
    try {
      super(options);
    } finally {
      Math.random = random;
    }
  }
}

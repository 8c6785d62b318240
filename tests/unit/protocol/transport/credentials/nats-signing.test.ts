/** Goal: logins are signed exactly as the `nats` library signs them. Ed25519 is deterministic, so the fields must be equal. */
import { credsAuthenticator, nkeyAuthenticator } from 'nats';
import { createAccount, createUser } from 'nkeys.js';
import test from '#ava';
import { signWithCredentials, signWithSeed } from '../../../../../src/protocol/transport/credentials/nats-signing.js';

const newSeed = (): Buffer => Buffer.from(createUser().getSeed());

const credentialsOf = (seed: Buffer): string => `-----BEGIN NATS USER JWT-----
eyJ0eXAi.eyJqdGk-_.c2ln
------END NATS USER JWT------

************************* IMPORTANT *************************
NKEY Seed printed below can be used to sign and prove identity.

-----BEGIN USER NKEY SEED-----
${seed}
------END USER NKEY SEED------
`;

test('a seed gives the public key and the signature of the library', (t) => {
  for (const seed of [newSeed(), newSeed(), newSeed(), Buffer.from(createAccount().getSeed())]) {
    for (const nonce of ['dGhlIG5vbmNl', undefined]) {
      t.deepEqual(signWithSeed(seed, nonce), nkeyAuthenticator(seed)(nonce), `seed ${seed}`);
    }
  }
});

test('credentials give the fields of the library, with any line ends', (t) => {
  const text = credentialsOf(newSeed());
  const expected = credsAuthenticator(Buffer.from(text))('nonce');
  for (const form of [text, text.trim(), text.replaceAll('\n', '\r\n')]) {
    t.deepEqual(signWithCredentials(Buffer.from(form), 'nonce'), expected, text);
  }
});

test('a damaged seed, and credentials without one, are refused', (t) => {
  const seed = newSeed().toString();
  const changed = `${seed.slice(0, 10)}${seed[10] === 'A' ? 'B' : 'A'}${seed.slice(11)}`;
  t.throws(() => signWithSeed(Buffer.from(changed), 'nonce'), { message: /checksum/ });
  t.throws(() => signWithSeed(Buffer.from(seed.slice(0, -1)), 'nonce'), { message: /invalid nkey seed/ });
  t.throws(() => signWithSeed(Buffer.from(createUser().getPublicKey()), 'nonce'), { message: /invalid nkey seed/ });
  t.throws(() => signWithCredentials(Buffer.from(seed), 'nonce'), { message: /must contain a JWT and an nkey seed/ });
});

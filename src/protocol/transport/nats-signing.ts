/**
 * Signs a server's nonce with an nkey. This is the only shipped file that imports `nats`, and it is loaded only for a
 * login that needs it.
 */
import { credsAuthenticator, nkeyAuthenticator } from 'nats';

/** Return the fields for `CONNECT`. They throw if the seed or the credentials file is malformed. */
export const signWithSeed = (seed: Buffer, nonce: string | undefined): object => nkeyAuthenticator(seed)(nonce) ?? {};
// The parser needs a newline after the last line, which a value from the environment often lacks.
export const signWithCredentials = (file: Buffer, nonce: string | undefined): object =>
  credsAuthenticator(Buffer.concat([file, Buffer.from('\n')]))(nonce) ?? {};

/**
 * Secrets that a program passes as values, such as from its environment or a vault, instead of as files. No message
 * contains any part of one.
 */
import { type OptionKind, optionKinds, RingraftError } from '../../base/index.js';

export type Secret = string | Uint8Array;

export const secretValue: OptionKind<Secret> = { ...optionKinds.textOrBytes, isSecret: true };

export const textOfSecret = (secret: Secret): string => Buffer.from(secret).toString();

/** Matches a line that is the seed of an nkey. */
export const seedLine = /(?<=^[ \t]*)S[A-Z2-7]+(?=[ \t]*$)/m;

const pem = { form: /-----BEGIN /, is: 'PEM text' };
const contents = {
  credentials: { form: /BEGIN NATS USER JWT/, is: 'the text of a NATS credentials file' },
  nkeySeed: { form: seedLine, is: 'an nkey user seed' },
  ca: pem,
  cert: pem,
  key: pem,
};

/** A path with one of these is the file's contents, which the error for a missing file would print. */
const contentsInPath = /-----BEGIN |^\s*S[A-Z2-7]{57}\s*$/m;

/**
 * Checks each secret against its option `<name>File`. `options` is the login or its `tls`, and `where` is the prefix of
 * their names in a message.
 */
export function wrongSecret(options: Readonly<Record<string, unknown>>, where = ''): RingraftError | undefined {
  for (const [name, { form, is }] of Object.entries(contents)) {
    const [value, path] = [options[name] as Secret | undefined, options[`${name}File`]];
    const option = where + name;
    const wrong = (message: string) => new RingraftError('BAD_REQUEST', message, { fields: { option } });
    if (value !== undefined && path !== undefined) return wrong(`${option} cannot be combined with ${option}File`);
    if (typeof path === 'string' && contentsInPath.test(path)) {
      return wrong(`${option}File must be a path, but has the contents of a file; pass the contents as ${option}`);
    }
    if (value !== undefined && !form.test(textOfSecret(value))) {
      return wrong(`${option} must be ${is}; pass a path as ${option}File`);
    }
  }
  // Only one key can sign the login. Two files are accepted, as in release 0.2, where the seed wins.
  const [credentials, seed] = ['credentials', 'nkeySeed'].map((name) =>
    [name, `${name}File`].find((option) => options[option] !== undefined),
  );
  if (!credentials || !seed || (options.credentials ?? options.nkeySeed) === undefined) return undefined;
  return new RingraftError('BAD_REQUEST', `${credentials} cannot be combined with ${seed}`, {
    fields: { option: seed },
  });
}

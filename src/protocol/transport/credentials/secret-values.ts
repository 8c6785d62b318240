/**
 * Secrets that a program passes as values, such as from its environment or a vault, instead of as files. No message
 * contains any part of one.
 */
import { type OptionKind, optionKinds, RingraftError } from '../../../base/index.js';

export type Secret = string | Uint8Array;

export const secretOption: OptionKind<Secret> = { ...optionKinds.textOrBytes, isSecret: true };

export const textOfSecret = (secret: Secret): string => Buffer.from(secret).toString();

/** Matches a line that is the seed of an nkey. */
export const nkeySeedLinePattern = /(?<=^[ \t]*)S[A-Z2-7]+(?=[ \t]*$)/m;

const pemFormat = { pattern: /-----BEGIN /, expectedText: 'PEM text' };
const secretFormats = {
  credentials: { pattern: /BEGIN NATS USER JWT/, expectedText: 'the text of a NATS credentials file' },
  nkeySeed: { pattern: nkeySeedLinePattern, expectedText: 'an nkey user seed' },
  ca: pemFormat,
  cert: pemFormat,
  key: pemFormat,
};

/** A path with one of these is the file's contents, which the error for a missing file would print. */
const secretContentPattern = /-----BEGIN |^\s*S[A-Z2-7]{57}\s*$/m;

/**
 * Checks each secret against its option `<name>File`. `options` is the login or its `tls`, and `namePrefix` is the prefix of
 * their names in a message.
 */
export function validateSecrets(
  options: Readonly<Record<string, unknown>>,
  namePrefix = '',
): RingraftError | undefined {
  for (const [name, { pattern, expectedText }] of Object.entries(secretFormats)) {
    const [value, path] = [options[name] as Secret | undefined, options[`${name}File`]];
    const option = namePrefix + name;
    const optionError = (message: string) => new RingraftError('BAD_REQUEST', message, { fields: { option } });
    if (value !== undefined && path !== undefined)
      return optionError(`${option} cannot be combined with ${option}File`);
    if (typeof path === 'string' && secretContentPattern.test(path)) {
      return optionError(
        `${option}File must be a path, but has the contents of a file; pass the contents as ${option}`,
      );
    }
    if (value !== undefined && !pattern.test(textOfSecret(value))) {
      return optionError(`${option} must be ${expectedText}; pass a path as ${option}File`);
    }
  }
  // Only one key can sign the login.
  const [credentials, seed] = ['credentials', 'nkeySeed'].map((name) =>
    [name, `${name}File`].find((option) => options[option] !== undefined),
  );
  if (!credentials || !seed) return undefined;
  return new RingraftError('BAD_REQUEST', `${credentials} cannot be combined with ${seed}`, {
    fields: { option: seed },
  });
}

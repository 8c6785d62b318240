/**
 * The options of `connectNats`. They are validated, because a misspelt certificate or user option would otherwise
 * connect without it.
 */
import {
  type ExactOptionsOf,
  knownOptions,
  type OptionKind,
  type OptionsOf,
  optionKind,
  optionKinds,
  orNull,
  RingraftError,
  validateOptions,
} from '../../base/index.js';
import { secretOption, validateSecrets } from './credentials/secret-values.js';

const { text, secret, milliseconds, object, path } = optionKinds;

const isListOfText = (value: unknown): boolean =>
  Array.isArray(value) && value.every((item) => typeof item === 'string');

const tlsFiles = {
  caFile: text,
  certFile: text,
  keyFile: text,
  /** Begins with the TLS handshake, before the server's greeting, as a server with `handshake_first` requires. */
  handshakeFirst: optionKinds.flag,
};

const tlsSettings = {
  ...tlsFiles,
  /** The trusted certificates as PEM, instead of `caFile`. */
  ca: secretOption,
  /** The client's certificate as PEM, instead of `certFile`. */
  cert: secretOption,
  /** The client's private key as PEM, instead of `keyFile`. */
  key: secretOption,
};

export const natsLoginOptions = {
  user: orNull(secret),
  password: orNull(secret),
  token: orNull(secret),
  /** Path of a NATS credentials file. */
  credentialsFile: path,
  /** Path of a file with the seed of an nkey user. */
  nkeySeedFile: path,
  /** The contents of a NATS credentials file, instead of `credentialsFile`. */
  credentials: secretOption,
  /** The seed of an nkey user, instead of `nkeySeedFile`. */
  nkeySeed: secretOption,
  /**
   * The first tokens of every inbox subject, so that permissions can hide one user's responses from another. Default:
   * `_INBOX`.
   */
  inboxPrefix: text,
  // TLS certificates and keys, or `true` to use the root certificates of Node.js.
  tls: {
    ...optionKind<OptionsOf<typeof tlsSettings>>('an object', (value) => value === true || object.accepts(value)),
    isSecret: true,
  },
};

const connectTimeoutOption = {
  /** The first connection fails with UNREACHABLE after this long. Reconnects are retried indefinitely. */
  connectTimeoutMs: orNull(milliseconds),
};

/** How to reach NATS. */
export type NatsOptions = {
  readonly servers: readonly string[];
  /** The name shown in the server's connection list. */
  readonly name: string;
} & OptionsOf<typeof natsLoginOptions> &
  ExactOptionsOf<typeof connectTimeoutOption>;

const natsOptionKinds = {
  servers: { is: 'a list of addresses', accepts: isListOfText, isSecret: true },
  name: text,
  ...natsLoginOptions,
  ...connectTimeoutOption,
} satisfies Record<keyof NatsOptions, OptionKind>;

const natsOptions = knownOptions(natsOptionKinds);
const tlsOptions = knownOptions(tlsSettings);

export function validateInboxPrefix(prefix: string | undefined): RingraftError | undefined {
  if (!prefix?.split('.').some((token) => token === '*' || token === '>' || /\s/.test(token))) return undefined;
  return new RingraftError('BAD_REQUEST', 'the option inboxPrefix must not contain wildcards or whitespace');
}

export function validateNatsOptions(options: NatsOptions): RingraftError | undefined {
  const validationError = validateOptions(options, natsOptions);
  if (validationError !== undefined) return validationError;
  if (options.servers === undefined) return new RingraftError('BAD_REQUEST', 'the option servers is required');
  const prefixError = validateInboxPrefix(options.inboxPrefix);
  if (prefixError !== undefined) return prefixError;
  if (!object.accepts(options.tls)) return validateSecrets(options);
  return (
    validateOptions(options.tls, tlsOptions) ?? validateSecrets(options) ?? validateSecrets(options.tls ?? {}, 'tls.')
  );
}

/** What `connectNats` takes: a misspelt name of a certificate or a user would connect without. */
import {
  type ExactOptionsOf,
  knownOptions,
  type OptionKind,
  type OptionsOf,
  optionKind,
  optionKinds,
  orNull,
  RingraftError,
  wrongOption,
} from '../../base/index.js';

const { text, secret, milliseconds, object, unused, path } = optionKinds;

const isListOfText = (value: unknown): boolean =>
  Array.isArray(value) && value.every((each) => typeof each === 'string');

const tlsFiles = { caFile: text, certFile: text, keyFile: text };

export const natsLogin = {
  user: orNull(secret),
  password: orNull(secret),
  token: orNull(secret),
  /** Path of a NATS credentials file. */
  credentialsFile: path,
  /** Path of a file with the seed of an nkey user. */
  nkeySeedFile: path,
  /** First tokens of every inbox, so that permissions can keep one user's responses from another; `_INBOX` by default. */
  inboxPrefix: text,
  // `true`: with the certificates that Node.js trusts.
  tls: optionKind<OptionsOf<typeof tlsFiles>>('an object', (value) => value === true || object.accepts(value)),
};

const firstConnection = {
  /** The first connection fails with UNREACHABLE after this long. Later ones are tried for ever. */
  connectTimeoutMs: orNull(milliseconds),
};

/** How to reach NATS. */
export type NatsOptions = {
  readonly servers: readonly string[];
  /** Shown by the server's connection list. */
  readonly name: string;
} & OptionsOf<typeof natsLogin> &
  ExactOptionsOf<typeof firstConnection>;

const kinds = {
  servers: { is: 'a list of addresses', accepts: isListOfText, isSecret: true },
  name: text,
  ...natsLogin,
  ...firstConnection,
} satisfies Record<keyof NatsOptions, OptionKind>;

export const natsOptionNames: readonly string[] = Object.keys(kinds);

const natsOptions = knownOptions(kinds);
const tlsOptions = knownOptions(tlsFiles);

/** One object may hold what connects a client to its cluster, too. */
const sharedOptions = knownOptions({
  cluster: unused,
  timeoutMs: unused,
  maxInFlight: unused,
  clock: unused,
  random: unused,
  ownsBus: unused,
  ...kinds,
});

export function wrongNatsOption(options: NatsOptions): RingraftError | undefined {
  const isShared = object.accepts(options) && 'cluster' in options;
  const wrong = wrongOption(options, isShared ? sharedOptions : natsOptions);
  if (wrong !== undefined) return wrong;
  if (options.servers === undefined) return new RingraftError('BAD_REQUEST', 'the option servers is missing');
  if (!object.accepts(options.tls)) return undefined;
  return wrongOption(options.tls, tlsOptions);
}

/**
 * From servers, or a configuration, to a store. Administrators speak to the nodes that lead their keys; applications, whom NATS lets
 * on the public subjects alone, ask any node there.
 */
import {
  callback,
  checkedOptions,
  isRingraftError,
  knownOptions,
  type OptionKind,
  type OptionsOf,
  optionKinds,
  RingraftError,
  systemClock,
  systemRandom,
} from '../../base/index.js';
import type { ClusterConfig } from '../../protocol/config/index.js';
import { type Bus, connectNats, type NatsOptions, natsLogin } from '../../protocol/transport/index.js';
import { connectRequests, findCluster, type RequestsOptions, Watcher } from '../api/index.js';
import { connectClient, defaultTimeoutMs, type KeyClient, type RingraftClient } from '../direct/index.js';
import { duration, millisecondsOf } from './options.js';
import { Store } from './store.js';

const { text, positiveCount, path } = optionKinds;

const addresses: OptionKind<string | readonly string[]> = {
  is: 'an address, or a list of them',
  accepts: (value) => text.accepts(value) || (Array.isArray(value) && value.every(text.accepts)),
  isSecret: true,
};

const connecting = {
  /** One address, or several, of servers that are connected with each other. Default: those of `config`, else NATS_URL. */
  servers: addresses,
  /** Path of a configuration that says how to log in: `app-shop.config.json`, as `kvctl init --secure` writes it. */
  config: path,
  /** Needed only where several clusters share the servers. */
  cluster: text,
  /** Calls in flight beyond which new ones wait. */
  maxInFlight: positiveCount,
  /** Shown by the server's connection list. */
  name: text,
  /** Called for each operation: the `traceparent` of the caller's trace, if there is one. Nodes report their spans to a collector. */
  traceparent: callback<() => string | undefined>(),
  /** Of each call, with all its retries, unless it has its own. Default: 5 s. */
  timeout: duration,
  ...natsLogin,
};

export type StoreOptions = OptionsOf<typeof connecting>;

export const connectOptions = knownOptions(connecting);

type Target = {
  readonly nats: NatsOptions;
  readonly cluster: string | undefined;
  /** First token of the public subjects, where it is known. */
  readonly prefix: string | undefined;
  readonly timeoutMs: number;
  readonly asked: Pick<RequestsOptions, 'maxInFlight' | 'traceparent'>;
};

/**
 * Rejects with UNREACHABLE when no server or no node answers within `timeout`, with DENIED when NATS lets this user do nothing, with
 * CONFIG for a configuration that has mistakes.
 */
export async function connect(options: StoreOptions = {}): Promise<Store> {
  const target = await targetOf(checkedOptions(options, connectOptions));
  const bus = await connectNats(target.nats, ['client']);
  try {
    return await storeAt(bus, target);
  } catch (error) {
    await bus.close();
    throw error;
  }
}

async function targetOf(options: StoreOptions): Promise<Target> {
  const {
    servers,
    config: configPath,
    cluster,
    timeout = defaultTimeoutMs,
    maxInFlight,
    traceparent,
    ...given
  } = options;
  // An option that is undefined must not hide what the configuration says.
  const login = Object.fromEntries(Object.entries(given).filter(([, value]) => value != null));
  const config = configPath === undefined ? undefined : await readConfig(configPath);
  const urls = servers ?? config?.nats.servers ?? process.env.NATS_URL;
  const list = (typeof urls === 'string' ? urls.split(',') : (urls ?? [])).map((one) => one.trim());
  const named = list.filter((one) => one !== '');
  if (named.length === 0) {
    throw new RingraftError(
      'BAD_REQUEST',
      'which servers? Give the option servers or config, or the variable NATS_URL',
    );
  }
  const timeoutMs = millisecondsOf(timeout);
  return {
    nats: { name: 'ringraft', ...config?.nats, ...login, servers: named, connectTimeoutMs: timeoutMs },
    cluster: cluster ?? config?.cluster,
    prefix: config?.subjectPrefix,
    timeoutMs,
    asked: { traceparent, ...(maxInFlight !== undefined && { maxInFlight }) },
  };
}

/** Only who has a file loads what checks it. */
async function readConfig(file: string): Promise<ClusterConfig> {
  const { loadConfig } = await import('../../protocol/config/index.js');
  return loadConfig(file);
}

async function storeAt(bus: Bus, target: Target): Promise<Store> {
  const { timeoutMs, asked } = target;
  const found = target.cluster === undefined ? await findCluster(bus, systemClock, timeoutMs, undefined) : undefined;
  const cluster = target.cluster ?? (found?.cluster as string);
  const find = async (): Promise<string> => (found ?? (await findCluster(bus, systemClock, timeoutMs, cluster))).prefix;
  const client = await administratorsClient(bus, { cluster, timeoutMs, ...asked });
  if (client !== undefined) return storeOf(bus, { cluster, keys: client, client, timeoutMs }, find);
  const prefix = await find();
  const keys = await connectRequests(bus, { prefix, timeoutMs, ...asked });
  return storeOf(bus, { cluster, keys, client: undefined, timeoutMs }, async () => prefix);
}

/** undefined: NATS does not let this user speak to nodes. */
async function administratorsClient(
  bus: Bus,
  options: Parameters<typeof connectClient>[1],
): Promise<RingraftClient | undefined> {
  try {
    return await connectClient(bus, options);
  } catch (error) {
    if (isRingraftError(error, 'DENIED')) return undefined;
    throw error;
  }
}

type Connected = {
  readonly cluster: string;
  readonly keys: KeyClient;
  readonly client: RingraftClient | undefined;
  readonly timeoutMs: number;
};

/** `prefix`: first token of the public subjects, on which everybody watches. */
function storeOf(bus: Bus, connected: Connected, prefix: () => Promise<string>): Store {
  let closing: Promise<void> | undefined;
  const { keys } = connected;
  const watcher = new Watcher({ bus, clock: systemClock, random: systemRandom, prefix, keys });
  const close = async (): Promise<void> => {
    watcher.close();
    await connected.keys.close();
    await bus.close();
  };
  return new Store({
    ...connected,
    watcher,
    close() {
      closing ??= close();
      return closing;
    },
  });
}

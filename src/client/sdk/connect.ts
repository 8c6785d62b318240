/**
 * `connect`: creates a `Store` from servers or a configuration file. An administrator gets the direct client, which
 * sends to the leader of each key. An application, which NATS limits to the public subjects, gets the NATS API client.
 */
import {
  type Clock,
  callbackOption,
  checkedOptions,
  copyOfError,
  guardCallback,
  isLoopbackAddress,
  isRingraftError,
  knownOptions,
  nodeVersionProblem,
  type OptionKind,
  type OptionsOf,
  optionKinds,
  parseNatsAddress,
  pause,
  RingraftError,
  systemClock,
  systemRandom,
  warnOnce,
  withDeadline,
} from '../../base/index.js';
import { CallDeadline, defaultTimeoutMs } from '../../protocol/calls/index.js';
import type { ClientConfig } from '../../protocol/config/index.js';
import {
  type Bus,
  borrowConnection,
  connectionOption,
  connectNats,
  type NatsClient,
  type NatsOptions,
  natsLoginOptions,
  rejectWhenClosed,
} from '../../protocol/transport/index.js';
import { type ClusterBinding, connectRequests, findCluster, type RequestsOptions, WatchClient } from '../api/index.js';
import { type Client, FailFast, reportInBackground, StoreLifetime } from '../core/index.js';
import { connectCopyingClient, type DirectClient, type RoutedClient } from '../direct/index.js';
import { duration, millisecondsOf } from './options.js';
import { Store } from './store.js';
import { serversOfUrls, splitUrls } from './urls.js';

const { flag, text, positiveCount, path } = optionKinds;

const retryDelayMs = 100;
/** A timeout that suits a store's calls may be too short for the steps after the dial, and a frozen server can use it up. They may always take this long. */
const minConnectMs = 2000;
/** After this wait, the connection of a failed `connect` closes in the background. */
const maxCloseWaitMs = 250;

const addresses: OptionKind<string | readonly string[]> = {
  is: 'an address, or a list of them',
  accepts: (value) => text.accepts(value) || (Array.isArray(value) && value.every(text.accepts)),
  isSecret: true,
};

const storeOptionKinds = {
  /**
   * One or more addresses of NATS servers that are connected with each other. Default: those of `config`, or else
   * NATS_URL.
   */
  servers: addresses,
  /**
   * The path of a configuration file with the login, such as the `app-shop.config.json` that `kvctl init --secure`
   * writes.
   */
  config: path,
  /**
   * The program's own NATS connection, instead of `servers`, `config` and a login. The store never closes it, and closes
   * itself when the connection does.
   */
  connection: connectionOption,
  /** The cluster's name. It is needed only if several clusters share the NATS servers. */
  cluster: text,
  /**
   * Makes calls fail at once with UNREACHABLE while the store is not connected to NATS, instead of waiting for their
   * timeout. Calls in flight fail when the connection is lost. Watches, and locks that are held or awaited, continue.
   */
  failFast: flag,
  /** The maximum number of calls in flight. Further calls wait in the client. */
  maxInFlight: positiveCount,
  /** The connection's name in the NATS server's connection list. */
  name: text,
  /** Called for each operation: the `traceparent` of the caller's trace, if there is one. Nodes report their spans to a collector. */
  traceparent: callbackOption<() => string | undefined>(),
  /** The default timeout of each call, including all retries. Default: 5 s, which starts anew while an `update` or `transact` waits in a queue that moves. */
  timeout: duration,
  ...natsLoginOptions,
};

export type StoreOptions = OptionsOf<typeof storeOptionKinds>;

/** @visibleForTesting */
export const connectOptions = knownOptions(storeOptionKinds);

type ConnectTarget = {
  readonly nats: NatsOptions;
  readonly cluster: string | undefined;
  /** The first token of the public subjects, if it is known. */
  readonly prefix: string | undefined;
  readonly timeoutMs: number;
  /** Whether the program has set no timeout. */
  readonly hasDefaultTimeout?: boolean;
  readonly failFast?: boolean | undefined;
  readonly clientOptions: Pick<RequestsOptions, 'maxInFlight' | 'traceparent'>;
};

/**
 * Connects to a cluster. Rejects with UNREACHABLE if no server or no node responds within `timeout`, with DENIED if
 * NATS gives this user no access, and with CONFIG for an invalid configuration.
 */
export function connect(options?: StoreOptions): Promise<Store>;
/**
 * Connects to the NATS servers at `url`: `nats://host:4222`, `tls://user:password@host` or `nats://token@host`. Several
 * are a list, or are separated by commas. No error contains a password or token.
 */
export function connect(url: string | URL | readonly (string | URL)[], options?: StoreOptions): Promise<Store>;
export async function connect(urlOrOptions: unknown = {}, maybeOptions?: StoreOptions): Promise<Store> {
  // It is only a warning, because other runtimes report the version of Node.js that they imitate.
  const versionProblem = nodeVersionProblem();
  if (versionProblem !== undefined) warnOnce(versionProblem);
  const { connection, ...options } = parseConnectArguments(urlOrOptions, maybeOptions);
  if (connection !== undefined) return connectOverExisting(connection, options);
  const target = await resolveTarget(options);
  const startedMs = systemClock.nowMs();
  const bus = await connectNats(target.nats, ['client']).catch((error: unknown) => {
    throw withStartAdvice(error, target.nats.servers);
  });
  try {
    return await connectStoreAt(bus, { ...target, startedMs });
  } catch (error) {
    await withDeadline(systemClock, maxCloseWaitMs, bus.close(), undefined);
    throw error;
  }
}

async function connectOverExisting(connection: NatsClient, options: StoreOptions): Promise<Store> {
  const {
    cluster,
    timeout = defaultTimeoutMs,
    failFast,
    maxInFlight,
    traceparent,
    inboxPrefix,
    ...otherOptions
  } = options;
  const [option] = Object.entries(otherOptions).find(([, value]) => value != null) ?? [];
  if (option !== undefined) {
    const message = `the option connection cannot be combined with ${option}. Set servers, login and name on the connection`;
    throw new RingraftError('BAD_REQUEST', message, { fields: { option } });
  }
  const timeoutMs = millisecondsOf(timeout);
  const hasDefaultTimeout = options.timeout === undefined;
  const clientOptions = { traceparent, ...(maxInFlight !== undefined && { maxInFlight }) };
  const startedMs = systemClock.nowMs();
  const bus = await borrowConnection(connection, timeoutMs, inboxPrefix);
  const closedRejection = rejectWhenClosed(bus);
  const lifetime = new StoreLifetime(systemClock);
  try {
    const store = await Promise.race([
      connectStoreAt(bus, { cluster, timeoutMs, hasDefaultTimeout, failFast, clientOptions, startedMs }, lifetime),
      closedRejection,
    ]);
    void closedRejection.catch(() => store.close());
    return store;
  } catch (error) {
    await lifetime.end(() => withDeadline(systemClock, maxCloseWaitMs, bus.close(), undefined));
    throw error;
  }
}

/** If nothing listens on this machine, the local cluster is probably not running. */
function withStartAdvice(error: unknown, servers: readonly string[]): unknown {
  if (!isRingraftError(error, 'UNREACHABLE') || !servers.map(parseNatsAddress).every(isLoopbackAddress)) return error;
  if ((error.cause as NodeJS.ErrnoException | undefined)?.code !== 'ECONNREFUSED') return error;
  return copyOfError(error, { message: `${error.message}. To start a local cluster, run \`kvctl up\`` });
}

function parseConnectArguments(urlOrOptions: unknown, maybeOptions: StoreOptions | undefined): StoreOptions {
  const hasUrl = typeof urlOrOptions === 'string' || urlOrOptions instanceof URL || Array.isArray(urlOrOptions);
  if (!hasUrl) {
    // `connect(process.env.URL, options)` with an unset variable must not drop the options. A number is the index of `Array.map`.
    if (maybeOptions !== undefined && typeof maybeOptions !== 'number')
      throw new RingraftError('BAD_REQUEST', 'the URL passed to connect is missing; pass a URL, or only the options');
    return checkedOptions(urlOrOptions as StoreOptions, connectOptions);
  }
  const options = checkedOptions(maybeOptions ?? {}, connectOptions);
  if (options.servers === undefined) return { ...options, servers: serversOfUrls(urlOrOptions) };
  throw new RingraftError('BAD_REQUEST', 'a URL cannot be combined with the option servers', {
    fields: { option: 'servers' },
  });
}

async function resolveTarget(options: StoreOptions): Promise<ConnectTarget> {
  const {
    servers,
    config: configPath,
    cluster,
    timeout = defaultTimeoutMs,
    failFast,
    maxInFlight,
    traceparent,
    ...loginOptions
  } = options;
  // An option that is undefined must not hide what the configuration says.
  const login = Object.fromEntries(Object.entries(loginOptions).filter(([, value]) => value != null));
  const config = configPath === undefined ? undefined : await readConfig(configPath);
  // A key in the options replaces the configuration's, which could otherwise log in as another user.
  const hasKey = ['credentials', 'credentialsFile', 'nkeySeed', 'nkeySeedFile'].some((name) => name in login);
  const clearedKeyFiles = hasKey ? { credentialsFile: undefined, nkeySeedFile: undefined } : {};
  const urls = servers ?? config?.nats.servers ?? process.env.NATS_URL;
  const trimmedUrls = (typeof urls === 'string' ? splitUrls(urls) : (urls ?? [])).map((url) => url.trim());
  const serverUrls = trimmedUrls.filter((url) => url !== '');
  if (serverUrls.length === 0) {
    throw new RingraftError(
      'BAD_REQUEST',
      'no NATS server specified; set the option servers or config, or the environment variable NATS_URL',
    );
  }
  const timeoutMs = millisecondsOf(timeout);
  return {
    nats: {
      name: 'ringraft',
      ...config?.nats,
      ...clearedKeyFiles,
      ...login,
      servers: serverUrls,
      connectTimeoutMs: timeoutMs,
    },
    cluster: cluster ?? config?.cluster,
    prefix: config?.subjectPrefix,
    timeoutMs,
    hasDefaultTimeout: options.timeout === undefined,
    failFast,
    clientOptions: { traceparent, ...(maxInFlight !== undefined && { maxInFlight }) },
  };
}

/** Loads the configuration module lazily, so that only programs with a configuration file pay for it. */
async function readConfig(file: string): Promise<ClientConfig> {
  const { loadClientConfig } = await import('../../protocol/config/index.js');
  return loadClientConfig(file);
}

/** Repeats each step until the deadline of `connect` while no node responds, because the nodes may be starting. */
function connectStepRunner(clock: Clock, timeoutMs: number, startedMs: number | undefined) {
  const deadline = new CallDeadline(clock, timeoutMs, startedMs);
  const firstAttemptDeadline = new CallDeadline(clock, Math.max(deadline.remainingMs(), minConnectMs));
  return async <T>(attempt: (timeoutMs: number) => Promise<T>): Promise<T> => {
    if (!firstAttemptDeadline.hasTimeFor(0))
      throw new RingraftError('UNREACHABLE', `cannot connect within ${timeoutMs} ms; retry, or raise the timeout`);
    for (
      let attemptMs = Math.min(timeoutMs, firstAttemptDeadline.remainingMs());
      ;
      attemptMs = deadline.remainingMs()
    ) {
      try {
        return await attempt(attemptMs);
      } catch (error) {
        const isUnreachable = isRingraftError(error, 'UNREACHABLE');
        // A very short attempt would time out, and hide this error.
        if (!isUnreachable || !deadline.hasTimeFor(2 * retryDelayMs)) deadline.rethrowWithCallTimeout(error);
      }
      await pause(clock, retryDelayMs);
    }
  };
}

export async function connectStoreAt(
  bus: Bus,
  target: Omit<ConnectTarget, 'nats' | 'prefix'> & { readonly startedMs?: number },
  lifetime = new StoreLifetime(systemClock),
): Promise<Store> {
  const { timeoutMs, hasDefaultTimeout = false } = target;
  const traceSource = target.clientOptions.traceparent;
  const traceparent = traceSource && guardCallback('traceparent', traceSource, lifetime.events.report);
  const clientOptions = { ...target.clientOptions, traceparent, clock: lifetime };
  const runStep = connectStepRunner(lifetime, timeoutMs, target.startedMs);
  const discover = (attemptMs = timeoutMs) =>
    findCluster(bus, lifetime, attemptMs, target.cluster, () => lifetime.isClosed);
  const discovered = target.cluster === undefined ? await runStep(discover) : undefined;
  const cluster = target.cluster ?? (discovered?.cluster as string);
  const failFast = target.failFast === true ? new FailFast(bus, lifetime) : undefined;
  const common = { cluster, timeoutMs, hasDefaultTimeout, lifetime, failFast };
  const client = await directClientIfPermitted(bus, { cluster, timeoutMs, ...clientOptions }, runStep);
  if (client !== undefined) {
    const clusterId = () => client.transport.clusterId;
    const bind = async () => discovered ?? discover();
    return createStore(bus, { ...common, clusterId, keyClient: client, client }, bind);
  }
  const binding = discovered ?? (await runStep(async (attemptMs) => checkServes(await discover(attemptMs))));
  const keyClient = await connectRequests(bus, { prefix: binding.prefix, timeoutMs, ...clientOptions }, binding);
  const clusterId = () => binding.clusterId;
  return createStore(bus, { ...common, clusterId, keyClient, client: undefined }, async () => binding);
}

/** Throws UNREACHABLE if the cluster leaves its prefix to another. */
function checkServes(binding: ClusterBinding): ClusterBinding {
  const { cluster, prefix, withheldFor } = binding;
  if (withheldFor === undefined) return binding;
  const message = `cluster ${cluster} does not serve ${prefix}.>, because cluster ${withheldFor} does; stop that cluster, or give this one another subjectPrefix`;
  throw new RingraftError('UNREACHABLE', message);
}

/** Returns undefined if NATS does not let this user reach nodes directly. */
async function directClientIfPermitted(
  ...args: Parameters<typeof connectCopyingClient>
): Promise<RoutedClient | undefined> {
  try {
    return await connectCopyingClient(...args);
  } catch (error) {
    if (isRingraftError(error, 'DENIED')) return undefined;
    throw error;
  }
}

type StoreConnection = {
  readonly lifetime: StoreLifetime;
  readonly cluster: string;
  readonly clusterId: () => string | undefined;
  readonly keyClient: Client;
  readonly client: DirectClient | undefined;
  readonly timeoutMs: number;
  readonly hasDefaultTimeout: boolean;
  readonly failFast: FailFast | undefined;
};

/** `bind` finds the public subjects, which both clients use for watches. */
function createStore(bus: Bus, storeConnection: StoreConnection, bind: () => Promise<ClusterBinding>): Store {
  let closePromise: Promise<void> | undefined;
  const { keyClient, lifetime, failFast } = storeConnection;
  if (failFast !== undefined) keyClient.enableFailFast(failFast);
  const { events } = lifetime;
  events.follow(bus, storeConnection.cluster);
  const onFailing = (error: RingraftError, bucket?: string): void =>
    reportInBackground(new RingraftError(error.code, `a watch keeps retrying: ${error.message}`, error), {
      events,
      bucket,
    });
  let binding: ClusterBinding | undefined;
  const prefix = async (): Promise<string> => {
    binding = await bind();
    return binding.prefix;
  };
  const watcher = new WatchClient({
    bus,
    clock: lifetime,
    random: systemRandom,
    prefix,
    binding: () => binding,
    keyClient,
    onFailing,
  });
  lifetime.addCloseListener(() => {
    watcher.close();
    keyClient.beginClose();
  });
  const disconnect = async (): Promise<void> => {
    await keyClient.close();
    await bus.close();
  };
  return new Store({
    ...storeConnection,
    watcher,
    close() {
      // The abort listener of a holder may call this again before the first call has returned.
      if (!lifetime.isClosed) closePromise = lifetime.end(disconnect);
      return Promise.resolve().then(() => closePromise);
    },
  });
}

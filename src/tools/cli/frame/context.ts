/** The context passed to every command: the resolved global options and the connection to the cluster. */
import { existsSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import {
  type Clock,
  isRingraftError,
  pauseUnlessAborted,
  RingraftError,
  systemClock,
  withAdviceIfDenied,
} from '../../../base/index.js';
import { decodeText, type Encoding, parseDuration } from '../../../base/text/index.js';
import type {
  ChangePage,
  ChangesConnection,
  ConnectRequest,
  JetStreamEntry,
  JetStreamStream,
  ReadingOptions,
  StreamAddress,
  Watched,
} from '../../../client/connection/index.js';
import type { Consistency, KeyClient, RingraftClient } from '../../../client/core/index.js';
import { type ClusterConfig, loadConfig } from '../../../protocol/config/index.js';
import { mapSubject } from '../../../protocol/wire/index.js';
import {
  effectiveConfigOf,
  type LocalProcesses,
  type LocalState,
  localConfig,
  readState,
  serversOf,
  systemProcesses,
} from '../../local-cluster/index.js';
import { type Io, inLines } from '../../terminal/index.js';
import type { Output } from './outputs.js';

/** The global options as yargs parses them. */
export type GlobalArguments = {
  readonly output?: Output | undefined;
  readonly server?: string | undefined;
  readonly cluster?: string | undefined;
  readonly config?: string | undefined;
  readonly bucket: string;
  readonly timeout?: string | undefined;
  readonly consistency?: Consistency | undefined;
  readonly keyEncoding: Encoding;
  readonly valueEncoding: Encoding;
  readonly stateDir?: string | undefined;
  /** The value-taking options that appear on the command line, as opposed to defaults and environment variables. */
  readonly typedNames?: readonly string[];
};

/** A connection that uses only the public subjects. */
export type ApplicationConnection = Pick<ChangesConnection, 'describe' | 'close'> & { readonly keys: KeyClient };

export type Dependencies = {
  /** The version of kvctl. */
  readonly version: string;
  connect(request: ConnectRequest): Promise<RingraftClient>;
  /** For a user that NATS denies `connect`. Without it, every command needs an administrator. */
  connectApplication?(request: ConnectRequest): Promise<ApplicationConnection>;
  findServingClusters?(request: ConnectRequest, waitMs: number): Promise<readonly string[]>;
  /** Reads every key of a JetStream key-value bucket. */
  readJetStream(request: Omit<ConnectRequest, 'cluster'>, bucket: string): AsyncIterable<JetStreamEntry>;
  openJetStream(request: Omit<ConnectRequest, 'cluster'>, address: StreamAddress): Promise<JetStreamStream>;
  /** Lifts the time limit that the process has after the first Ctrl-C. */
  outlastInterrupt?(): void;
  /** Makes the process ignore SIGHUP, unless it runs at a terminal. */
  runAsService?(): void;
  /** Sets the work that the process finishes before it exits because standard output was closed. */
  beforeBrokenPipeExit?(work: () => Promise<void>): void;
  /** Streams the responses of a watch, starting at the resume token `since`, until the signal is aborted. */
  readChanges(
    request: ConnectRequest,
    watched: Watched,
    since: string | undefined,
    options: ReadingOptions,
  ): AsyncIterable<ChangePage>;
  /** Tests may replace the clock and the process control. Both default to the system's. */
  readonly clock?: Clock;
  readonly processes?: LocalProcesses;
};

/** The cluster to connect to, and its servers. */
type Target = Omit<ConnectRequest, 'timeoutMs'>;

const defaultConfig = 'cluster.config.json';
export const defaultTimeout = '5s';
const defaultStallTimeoutMs = 30_000;

const longMs = 3_600_000;

export class Context {
  private client: RingraftClient | undefined;
  private application: ApplicationConnection | undefined;

  constructor(
    readonly io: Io,
    readonly args: GlobalArguments,
    private readonly dependencies: Dependencies,
  ) {}

  /**
   * Returns whether a value-taking option is on the command line. An environment variable does not count, because it
   * may be meant for other commands.
   */
  isTyped(option: string): boolean {
    return this.args.typedNames?.includes(option) === true;
  }

  /**
   * For commands that apply to all buckets. `--bucket` causes only a warning, because a shell alias may pass it to
   * every command.
   */
  warnOfBucketOption(): void {
    if (this.isTyped('bucket')) this.warn('--bucket has no effect: this command is about all buckets');
  }

  warn(message: string): void {
    this.io.err.write(`kvctl: ${message}\n`);
  }

  get timeoutMs(): number {
    return parseDuration(this.args.timeout ?? defaultTimeout);
  }

  /**
   * The maximum time that a long read may go without progress. The default is generous, because aborting midway costs
   * more than waiting.
   */
  get stallTimeoutMs(): number {
    return this.args.timeout === undefined ? defaultStallTimeoutMs : this.timeoutMs;
  }

  get configPath(): string {
    return resolve(this.args.config ?? defaultConfig);
  }

  /** The directory with the state of the local cluster. By default it is next to the configuration file. */
  get stateDirectory(): string {
    return resolve(this.args.stateDir ?? `${dirname(this.configPath)}/.ringraft`);
  }

  /**
   * The servers from `--server` or NATS_URL, or undefined if neither names one. An empty NATS_URL counts as unset. An
   * empty `--server` is an error, because it usually comes from an unset shell variable.
   */
  private get askedServers(): readonly string[] | undefined {
    const { server } = this.args;
    const servers = (server ?? this.io.env.NATS_URL ?? '')
      .split(',')
      .map((url) => url.trim())
      .filter((url) => url !== '');
    if (servers.length > 0) return servers;
    if (server !== undefined)
      throw new RingraftError('BAD_REQUEST', '--server is empty: it takes the URL of a NATS server');
    return undefined;
  }

  requireConfig(): ClusterConfig {
    return loadConfig(this.configPath);
  }

  get version(): string {
    return this.dependencies.version;
  }

  get clock(): Clock {
    return this.dependencies.clock ?? systemClock;
  }

  get processes(): LocalProcesses {
    return this.dependencies.processes ?? systemProcesses;
  }

  /** Aborted by Ctrl-C. */
  get signal(): AbortSignal {
    return this.io.signal;
  }

  /** For a command whose work goes on after Ctrl-C, for as long as it takes. A second Ctrl-C still ends the process. */
  outlastInterrupt(): void {
    this.dependencies.outlastInterrupt?.();
  }

  /** For a command that runs until it is stopped. systemd does not restart a service that SIGHUP has ended. */
  runAsService(): void {
    this.dependencies.runAsService?.();
  }

  beforeBrokenPipeExit(work: () => Promise<void>): void {
    this.dependencies.beforeBrokenPipeExit?.(work);
  }

  /** Resolves after `ms`, or at Ctrl-C. */
  pause(ms: number): Promise<void> {
    return pauseUnlessAborted(this.clock, ms, this.signal);
  }

  /** Resolves at Ctrl-C, and keeps the process alive until then. */
  async untilStopped(): Promise<void> {
    while (!this.signal.aborted) await this.pause(longMs);
  }

  /**
   * Resolves the cluster to connect to. In order of precedence: the explicitly named servers, the local cluster, the
   * servers in `--config`.
   */
  private target(): Target {
    const local = readState(this.stateDirectory);
    const servers = this.askedServers;
    if (servers !== undefined) return this.targetAt(servers, local);
    const named = this.args.config === undefined ? undefined : loadConfig(this.configPath);
    if (local !== undefined && (named === undefined || this.isOfLocal(local, named))) {
      // The file that the local cluster was started from has no credentials for a secured nats-server, so prefer the
      // cluster's admin configuration.
      const config = named === undefined || this.configPath === local.source ? (localConfig(local) ?? named) : named;
      return {
        config,
        servers: this.runningServers(local),
        cluster: this.args.cluster ?? local.cluster,
      };
    }
    if (named === undefined) throw this.nothingNamed();
    return { config: named, servers: named.nats.servers, cluster: this.args.cluster ?? named.cluster };
  }

  /**
   * Returns whether `--config` refers to the local cluster: the cluster was started from that file, or the file lists
   * one of its servers. Any other file refers to the cluster at its own servers, even if the local cluster has the same
   * name.
   */
  private isOfLocal(local: LocalState, { cluster, nats }: ClusterConfig): boolean {
    if (cluster !== local.cluster) return false;
    if (local.source === undefined || [local.source, local.configPath].includes(this.configPath)) return true;
    return serversOf(local).some((url) => nats.servers.includes(url));
  }

  /**
   * Resolves the target for explicitly named servers. A configuration file found in the working directory may supply
   * the cluster name and the credentials, but never the servers: the user did not choose that file, and its default
   * server may belong to an unrelated system.
   */
  private targetAt(servers: readonly string[], local: LocalState | undefined): Target {
    const isThere = this.args.config !== undefined || existsSync(this.configPath);
    const config = isThere ? loadConfig(this.configPath) : undefined;
    const cluster = this.args.cluster ?? config?.cluster ?? local?.cluster;
    if (cluster === undefined) {
      throw new RingraftError('CONFIG', `which cluster? Give --cluster, or --config with its ${defaultConfig}`);
    }
    return { config, servers, cluster };
  }

  /**
   * Returns the local servers that are still running. Another program may have taken the port of one that has exited.
   */
  private runningServers(local: LocalState): readonly string[] {
    const brokers = local.brokers.filter((broker) => this.processes.isRunning(broker));
    if (brokers.length > 0) return serversOf({ ...local, brokers });
    const message =
      'the local cluster does not run any more: `kvctl up` starts it again; or name another with --server';
    throw new RingraftError('UNREACHABLE', message);
  }

  private nothingNamed(): RingraftError {
    const another = 'with --server and --cluster, or with --config';
    if (existsSync(effectiveConfigOf(this.stateDirectory))) {
      const message = `the local cluster is stopped: start it again with \`kvctl up\`, or name another ${another}`;
      return new RingraftError('CONFIG', message);
    }
    return new RingraftError('CONFIG', `which cluster? Start one with \`kvctl up\`, or name one ${another}`);
  }

  /** The servers that kvctl connects to, and its configuration for them, if it has one. */
  get login(): Pick<Target, 'config' | 'servers'> {
    return this.target();
  }

  get cluster(): string {
    return this.target().cluster;
  }

  /** The state of the local cluster, if that is the target of this command. */
  get local(): LocalState | undefined {
    const state = readState(this.stateDirectory);
    if (state === undefined) return undefined;
    const { servers, cluster } = this.target();
    return cluster === state.cluster && serversOf(state).some((url) => servers.includes(url)) ? state : undefined;
  }

  /** Opens a separate client for the local cluster, whatever the command's target is. The caller must close it. */
  connectLocal(local: LocalState, timeoutMs: number): Promise<RingraftClient> {
    const { cluster } = local;
    return this.dependencies.connect({ config: localConfig(local), servers: serversOf(local), cluster, timeoutMs });
  }

  /** The client of a command that needs an administrator. */
  async connect(): Promise<RingraftClient> {
    try {
      this.client ??= await this.dependencies.connect({ ...this.target(), timeoutMs: this.timeoutMs });
      return this.client;
    } catch (error) {
      if (!this.isNoAdministrator(error)) throw error;
      throw withAdviceIfDenied(error, "this needs an administrator's login, such as -c admin.config.json");
    }
  }

  /** The ids of the clusters with the target's name that show a majority within `waitMs`. */
  async servingClusters(waitMs: number): Promise<readonly string[]> {
    return this.dependencies.findServingClusters?.({ ...this.target(), timeoutMs: this.timeoutMs }, waitMs) ?? [];
  }

  private isNoAdministrator(error: unknown): error is RingraftError {
    return isRingraftError(error, 'DENIED') && error.fields.subject === mapSubject(this.cluster);
  }

  /** Returns undefined if the user is an administrator. */
  async connectApplication(): Promise<ApplicationConnection | undefined> {
    if (this.application !== undefined) return this.application;
    try {
      await this.connect();
    } catch (error) {
      if (!this.isNoAdministrator(error) || this.dependencies.connectApplication === undefined) throw error;
      this.application = await this.dependencies.connectApplication({ ...this.target(), timeoutMs: this.timeoutMs });
    }
    return this.application;
  }

  /** The client of a command on keys, which works with an application's login too. */
  async connectKeys(): Promise<KeyClient> {
    return (await this.connectApplication())?.keys ?? this.connect();
  }

  /**
   * Watches the command's bucket: yields the current keys, or the changes since a resume token, then each new change
   * until the signal is aborted.
   */
  changes(
    keys: Omit<Watched, 'bucket'>,
    since: string | undefined,
    signal: AbortSignal = this.signal,
  ): AsyncIterable<ChangePage> {
    return this.changesIn({ ...keys, bucket: this.args.bucket }, signal, since);
  }

  /** Like `changes`, for any bucket. */
  changesIn(watched: Watched, signal: AbortSignal, since?: string): AsyncIterable<ChangePage> {
    const request = { ...this.target(), timeoutMs: this.timeoutMs };
    const onFailing = ({ code, message }: RingraftError): void => {
      this.io.err.write(`kvctl: ${code}: ${inLines(message)}; trying again\n`);
    };
    return this.dependencies.readChanges(request, watched, since, { signal, onFailing });
  }

  /** The NATS settings that `--config` has under this name in `remotes`. */
  private remote(wanted: string | undefined): ClusterConfig['nats'] | undefined {
    const remotes = this.args.config === undefined ? undefined : loadConfig(this.configPath).remotes;
    return Object.entries(remotes ?? {}).find(([name]) => name === wanted)?.[1];
  }

  /**
   * Reads a JetStream key-value bucket. `server` is a name under `remotes` or a list of servers, and by default the
   * cluster's NATS.
   */
  jetStream(bucket: string, server: string | undefined): AsyncIterable<JetStreamEntry> {
    const nats = this.remote(server);
    const { config, servers } =
      server === undefined ? this.target() : { config: nats && { nats }, servers: nats?.servers ?? server.split(',') };
    return this.dependencies.readJetStream({ config, servers, timeoutMs: this.timeoutMs }, bucket);
  }

  /**
   * Opens the stream of a JetStream bucket. `from` is a name under `remotes` or a list of servers, and by default the
   * cluster's NATS. The cluster's login is never sent to other servers. `credentialsFile` replaces any other login.
   */
  jetStreamStream(
    address: StreamAddress,
    from: string | undefined,
    credentialsFile: string | undefined,
  ): Promise<JetStreamStream> {
    const { config, servers: own } = this.target();
    const remote = this.remote(from);
    if (from !== undefined && remote === undefined && !from.includes(':'))
      throw new RingraftError('BAD_REQUEST', '--from is neither a NATS URL nor a name under "remotes" in --config');
    const servers = [...(from === undefined ? own : (remote?.servers ?? from.split(',')))];
    const known = from === undefined ? config?.nats : remote;
    const login = credentialsFile === undefined ? known : { credentialsFile, ...(known?.tls && { tls: known.tls }) };
    const request = { config: { nats: { ...login, servers } }, servers, timeoutMs: this.timeoutMs };
    return this.dependencies.openJetStream(request, address);
  }

  async close(): Promise<void> {
    await this.client?.close();
    await this.application?.close();
    this.client = undefined;
    this.application = undefined;
  }

  key(text: string): Buffer {
    return decodeText(text, this.args.keyEncoding, 'key');
  }

  value(text: string): Buffer {
    return decodeText(text, this.args.valueEncoding, 'value');
  }

  keyText(bytes: Buffer): string {
    return bytes.toString(this.args.keyEncoding);
  }

  valueText(bytes: Buffer): string {
    return bytes.toString(this.args.valueEncoding);
  }
}

/** The context passed to every command: the resolved global options, the printer and the connection to the cluster. */
import {
  type Clock,
  copyOfError,
  isRingraftError,
  pauseUnlessAborted,
  RemoteClock,
  RingraftError,
  systemClock,
  withAdviceIfDenied,
} from '../../../base/index.js';
import { decodeText, parseDuration } from '../../../base/text/index.js';
import type {
  ChangePage,
  ChangesConnection,
  ConnectRequest,
  checkPublicSubjects,
  findRunningFounders,
  JetStreamStream,
  ReadChangesOptions,
  StreamAddress,
  WatchedKeyRange,
} from '../../../client/connection/index.js';
import type { KeyClient } from '../../../client/core/index.js';
import type { DirectClient } from '../../../client/direct/index.js';
import { type ClusterConfig, loadClientConfig, loadConfig } from '../../../protocol/config/index.js';
import { discoverySubject, mapSubject } from '../../../protocol/wire/index.js';
import {
  type LocalProcesses,
  type LocalState,
  localAdminConfig,
  readState,
  type StateSearch,
  serverUrlsOf,
  systemProcesses,
} from '../../local-cluster/index.js';
import {
  colorsFor,
  escapeKeepingLines,
  type Io,
  json,
  jsonLine,
  readAll,
  type TerminalColumn,
  type TerminalRow,
  table,
  write,
} from '../../terminal/index.js';
import type { Arguments } from './arguments.js';
import { ClusterSelection, type ConnectionTarget } from './cluster-selection.js';
import { isClusterSilent } from './failure.js';
import { defaultTimeout, type globalOptions } from './global-options.js';

/** The global options, and what else the frame knows about the command line. */
export type GlobalArguments = Arguments<typeof globalOptions> & {
  /** The name or alias by which the command was called. */
  readonly invokedAs?: string;
  /** The operands after `--`, which can only be data. */
  readonly literalOperands?: readonly string[];
  /** The value-taking options on the command line, by name and in order, for a message that repeats them. */
  readonly typedOptions?: Readonly<Record<string, unknown>>;
};

/** The output without `-o json`. A function is called only if it is needed, and gets the format that the user chose. */
type PrintedText = string | ((format: 'table' | 'raw' | undefined) => string | Buffer | Promise<string>);

/** A connection that uses only the public subjects. */
export type ApplicationConnection = Pick<ChangesConnection, 'describe' | 'close'> & { readonly keyClient: KeyClient };

export type CliDependencies = {
  /** The version of kvctl. */
  readonly version: string;
  connect(request: ConnectRequest): Promise<DirectClient>;
  /** For a user that NATS denies `connect`. Without it, every command needs an administrator. */
  connectApplication?(request: ConnectRequest): Promise<ApplicationConnection>;
  findServingClusters?(request: ConnectRequest, waitMs: number): Promise<readonly string[]>;
  checkPublicSubjects?: typeof checkPublicSubjects;
  findRunningFounders?: typeof findRunningFounders;
  /** The names of the clusters on the servers, at least one. Without it, a command needs the cluster's name. */
  findClusterNames?(request: Omit<ConnectRequest, 'cluster'>): Promise<readonly string[]>;
  openJetStream(request: Omit<ConnectRequest, 'cluster'>, address: StreamAddress): Promise<JetStreamStream>;
  /** Lifts the time limit that the process has after the first Ctrl-C. */
  disableInterruptTimeout?(): void;
  /** Makes the process ignore SIGHUP, unless it runs at a terminal. */
  runAsService?(): void;
  /** Trades memory for fewer garbage collections until the command ends. */
  expectLargeBuffers?(): void;
  /** Sets the work that the process finishes before it exits because standard output was closed. */
  beforeBrokenPipeExit?(cleanUp: () => Promise<void>): void;
  /** Streams the responses of a watch, starting at the resume token `since`, until the signal is aborted. */
  readChanges(
    request: ConnectRequest,
    watchTarget: WatchedKeyRange,
    since: string | undefined,
    options: ReadChangesOptions,
  ): AsyncIterable<ChangePage>;
  /** Tests may replace the clock and the process control. Both default to the system's. */
  readonly clock?: Clock;
  readonly processes?: LocalProcesses;
};

const defaultStallTimeoutMs = 30_000;

const keepAliveMs = 3_600_000;

export class Context {
  private client: DirectClient | undefined;
  private applicationConnection: ApplicationConnection | undefined;
  private clusterClock: RemoteClock | undefined;
  /** An administrator's connection for `clusterClock`. */
  private clockConnection: ApplicationConnection | undefined;
  private readonly clusterSelection: ClusterSelection;
  private discoveredCluster: string | undefined;

  constructor(
    readonly io: Io,
    readonly args: GlobalArguments,
    private readonly dependencies: CliDependencies,
  ) {
    this.clusterSelection = new ClusterSelection(args, io.env, this.processes);
  }

  /** An environment variable does not count, because it may be meant for other commands. */
  isOnCommandLine(option: keyof typeof globalOptions): boolean {
    return this.args.isOnCommandLine(option);
  }

  /** ` -b NAME` if the user typed it, for a suggested command that must act on the same bucket. */
  get typedBucketOption(): string {
    return this.isOnCommandLine('bucket') ? ` -b ${this.args.bucket}` : '';
  }

  /**
   * For commands that apply to all buckets. `--bucket` causes only a warning, because a shell alias may pass it to
   * every command.
   */
  warnOfBucketOption(): void {
    if (this.isOnCommandLine('bucket')) this.warn('--bucket has no effect: this command applies to all buckets');
  }

  warn(message: string): void {
    this.io.err.write(`kvctl: ${message}\n`);
  }

  get wantsJson(): boolean {
    return this.args.output === 'json';
  }

  /** Prints the result of a command: `data` with `-o json`, otherwise `text`. */
  async print(data: unknown, text: PrintedText): Promise<void> {
    const { output } = this.args;
    const printed = output === 'json' ? json(data) : typeof text === 'string' ? text : await text(output);
    if (printed.length > 0) await write(this.io.out, printed);
  }

  /** Like `print`, for a text of one line without its newline. */
  printLine(data: unknown, line: string): Promise<void> {
    return this.print(data, `${line}\n`);
  }

  /** Prints one event of a command that keeps running. As JSON, each event is one line. */
  printEvent(data: unknown, text: string): void {
    this.io.out.write(this.wantsJson ? jsonLine(data) : text);
  }

  /** Writes a remark on the text output to standard error. JSON output has its facts as fields instead. */
  remark(text: string): void {
    if (!this.wantsJson) this.io.err.write(text);
  }

  /** Formats a table for standard output. */
  table(columns: readonly TerminalColumn[], rows: readonly TerminalRow[]): string {
    return table(columns, rows, colorsFor(this.io.out, this.io.env));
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
    return this.clusterSelection.configPath;
  }

  /** The directory with the state of the local cluster. It may belong to a parent of the working directory. */
  get stateDirectory(): string {
    return this.stateSearch.directory;
  }

  get ownStateDirectory(): string {
    return this.clusterSelection.ownStateDirectory;
  }

  get upCommand(): string {
    return this.clusterSelection.upCommand;
  }

  get stateSearch(): StateSearch {
    return this.clusterSelection.stateSearch;
  }

  /** Returns a context that ignores the local clusters of other directories, for a command that creates a cluster. */
  withoutParentSearch(): Context {
    return new Context(this.io, { ...this.args, stateDir: this.ownStateDirectory }, this.dependencies);
  }

  /** Returns the context that the command would have without `--config`. */
  withoutConfig(): Context {
    return new Context(this.io, { ...this.args, config: undefined }, this.dependencies);
  }

  requireConfig(): ClusterConfig {
    return loadConfig(this.configPath);
  }

  get version(): string {
    return this.dependencies.version;
  }

  get clock(): Clock {
    return this.clusterClock ?? this.dependencies.clock ?? systemClock;
  }

  /**
   * Makes `clock` show the cluster's time of day, for a command that converts expiry times or records the time. If the
   * cluster does not tell it, the local time remains. An application that is limited to some keys must name one.
   */
  async useClusterTime(key?: Buffer): Promise<void> {
    const connect = async () => this.dependencies.connectApplication?.(await this.connectRequest());
    // The command's own connection reports a failure.
    if (this.applicationConnection === undefined) this.clockConnection ??= await connect().catch(() => undefined);
    const connection = this.applicationConnection ?? this.clockConnection;
    if (connection === undefined) return;
    const fetchWallMs = async () => (await connection.describe(this.args.bucket, this.signal, key)).nowMs;
    this.clusterClock ??= new RemoteClock(this.clock, fetchWallMs);
    await this.clusterClock.synchronize();
  }

  /** Whether `useClusterTime` has asked the cluster for its time in vain. */
  get lacksClusterTime(): boolean {
    return this.clusterClock?.hasReading === false;
  }

  get processes(): LocalProcesses {
    return this.dependencies.processes ?? systemProcesses;
  }

  /** Aborted by Ctrl-C, SIGTERM or SIGHUP. */
  get signal(): AbortSignal {
    return this.io.signal;
  }

  /** For a command whose work goes on after Ctrl-C, for as long as it takes. A second Ctrl-C still ends the process. */
  disableInterruptTimeout(): void {
    this.dependencies.disableInterruptTimeout?.();
  }

  /** For a command that runs until it is stopped. systemd does not restart a service that SIGHUP has ended. */
  runAsService(): void {
    this.dependencies.runAsService?.();
  }

  expectLargeBuffers(): void {
    this.dependencies.expectLargeBuffers?.();
  }

  beforeBrokenPipeExit(cleanUp: () => Promise<void>): void {
    this.dependencies.beforeBrokenPipeExit?.(cleanUp);
  }

  /** Resolves after `ms`, or at Ctrl-C. */
  pause(ms: number): Promise<void> {
    return pauseUnlessAborted(this.clock, ms, this.signal);
  }

  /** Resolves at Ctrl-C, and keeps the process alive until then. */
  async waitForInterrupt(): Promise<void> {
    while (!this.signal.aborted) await this.pause(keepAliveMs);
  }

  private connectionTarget(): ConnectionTarget {
    const target = this.clusterSelection.resolveTarget();
    return { ...target, cluster: target.cluster ?? this.discoveredCluster };
  }

  /** The name of the cluster in this very directory. It is the default if the servers do not have exactly one cluster. */
  private get ownClusterName(): string | undefined {
    return readState(this.ownStateDirectory)?.cluster;
  }

  /** Asks the servers for the cluster's name only if no option or file gives it. */
  private async connectRequest(): Promise<ConnectRequest> {
    const { cluster, ...connectionSettings } = this.connectionTarget();
    const request = { ...connectionSettings, timeoutMs: this.timeoutMs };
    if (cluster !== undefined) return { ...request, cluster };
    const ownClusterName = this.ownClusterName;
    const names = await this.dependencies.findClusterNames?.(request).catch((error: unknown) => {
      if (ownClusterName !== undefined) return undefined;
      // The name only saves the discovery. It does not help against a refused login or a denied inbox.
      const isAboutDiscovery = isRingraftError(error) && error.fields.subject === discoverySubject;
      throw isAboutDiscovery ? withAdviceIfDenied(error, 'name the cluster with --cluster') : error;
    });
    if (names !== undefined && names.length > 1 && !names.some((name) => name === ownClusterName)) {
      throw new RingraftError('CONFIG', `found several clusters: ${names.join(', ')}. Choose one with --cluster`);
    }
    this.discoveredCluster = names?.length === 1 ? names[0] : ownClusterName;
    return { ...request, cluster: this.cluster };
  }

  /** The servers that kvctl connects to, and its configuration for them, if it has one. */
  get connectionSettings(): Pick<ConnectionTarget, 'config' | 'servers'> {
    return this.connectionTarget();
  }

  /** If only servers were given, the name is known once the command has connected. */
  get cluster(): string {
    const cluster = this.connectionTarget().cluster ?? this.ownClusterName;
    if (cluster !== undefined) return cluster;
    throw new RingraftError('CONFIG', 'the name of the cluster is required: give --cluster or --config');
  }

  /** For a command that needs the cluster's name before it connects. */
  async findClusterName(): Promise<string> {
    return (await this.connectRequest()).cluster;
  }

  /** The state of the local cluster, if that is the target of this command. */
  get localCluster(): LocalState | undefined {
    const state = readState(this.stateDirectory);
    if (state === undefined) return undefined;
    const { servers, cluster = state.cluster } = this.connectionTarget();
    return cluster === state.cluster && serverUrlsOf(state).some((url) => servers.includes(url)) ? state : undefined;
  }

  /** Opens a separate client for the local cluster, whatever the command's target is. The caller must close it. */
  connectLocal(localCluster: LocalState, timeoutMs: number): Promise<DirectClient> {
    const { cluster } = localCluster;
    return this.dependencies.connect({
      config: localAdminConfig(localCluster),
      servers: serverUrlsOf(localCluster),
      cluster,
      timeoutMs,
    });
  }

  /** Opens a separate administrator's client that is given only this one of the target's servers. The caller must close it. */
  async connectThrough(server: string, timeoutMs = this.timeoutMs): Promise<DirectClient> {
    return this.dependencies.connect({ ...(await this.connectRequest()), servers: [server], timeoutMs });
  }

  /** The client of a command that needs an administrator. */
  async connect(): Promise<DirectClient> {
    try {
      this.client ??= await this.dependencies.connect(await this.connectRequest());
      return this.client;
    } catch (error) {
      if (!this.isAdminDenied(error)) throw await this.withMissingFounders(error);
      throw withAdviceIfDenied(error, "this needs an administrator's login, such as -c admin.config.json");
    }
  }

  /** If no node listens because the cluster waits for founding nodes, names them. Only a configuration file has their ids. */
  private async withMissingFounders(error: unknown): Promise<unknown> {
    if (!isRingraftError(error, 'UNREACHABLE') || !isClusterSilent(error)) return error;
    try {
      const { cluster, nodes } = this.requireConfig();
      if (error.fields.subject !== mapSubject(cluster)) return error;
      const founders = nodes.map(({ id }) => id);
      const running = (await this.dependencies.findRunningFounders?.(await this.connectRequest(), founders)) ?? [];
      const missingFounders = founders.filter((id) => !running.includes(id));
      if (running.length === 0 || missingFounders.length === 0) return error;
      const message = `no node of cluster ${cluster} serves requests yet. Running: ${running.join(', ')}. Not running: ${missingFounders.join(', ')}. A new cluster starts only when all its founding nodes run, and an existing one needs the nodes that have its data, or all its nodes during an upgrade`;
      return copyOfError(error, { message, fields: { ...error.fields, missingFounders } });
    } catch (lookupError) {
      if (!isRingraftError(lookupError)) throw lookupError;
      return error;
    }
  }

  /** The ids of the clusters with the target's name that show a majority within `waitMs`. */
  async findServingClusters(waitMs: number): Promise<readonly string[]> {
    return this.dependencies.findServingClusters?.(await this.connectRequest(), waitMs) ?? [];
  }

  /** What keeps an application with this login from being served. Undefined also if NATS refuses a further connection. */
  async checkPublicSubjects(bucket: string, timeoutMs: number): ReturnType<typeof checkPublicSubjects> {
    try {
      return await this.dependencies.checkPublicSubjects?.({ ...(await this.connectRequest()), timeoutMs }, bucket);
    } catch (error) {
      if (isRingraftError(error)) return undefined;
      throw error;
    }
  }

  private isAdminDenied(error: unknown): error is RingraftError {
    if (!isRingraftError(error, 'DENIED')) return false;
    const { cluster } = this.connectionTarget();
    return cluster !== undefined && error.fields.subject === mapSubject(cluster);
  }

  /** Returns undefined if the user is an administrator. */
  async connectApplication(): Promise<ApplicationConnection | undefined> {
    if (this.applicationConnection !== undefined) return this.applicationConnection;
    try {
      await this.connect();
    } catch (error) {
      if (!this.isAdminDenied(error) || this.dependencies.connectApplication === undefined) throw error;
      this.applicationConnection = await this.dependencies.connectApplication(await this.connectRequest());
    }
    return this.applicationConnection;
  }

  /** The client of a command on keys, which works with an application's login too. */
  async connectKeyClient(): Promise<KeyClient> {
    return (await this.connectApplication())?.keyClient ?? this.connect();
  }

  /** Rejects after Ctrl-C. The process may handle that signal only after the end of the input that it has cut short. */
  async connectWriter(): Promise<KeyClient> {
    const client = await this.connectKeyClient();
    this.signal.throwIfAborted();
    return client;
  }

  /**
   * Watches the command's bucket: yields the current keys, or the changes since a resume token, then each new change
   * until the signal is aborted.
   */
  watchChanges(
    keys: Omit<WatchedKeyRange, 'bucket'>,
    since: string | undefined,
    signal: AbortSignal = this.signal,
  ): AsyncIterable<ChangePage> {
    return this.watchBucket({ ...keys, bucket: this.args.bucket }, signal, since);
  }

  /** Like `watchChanges`, for any bucket. */
  async *watchBucket(watchTarget: WatchedKeyRange, signal: AbortSignal, since?: string): AsyncIterable<ChangePage> {
    const request = await this.connectRequest();
    const onFailing = ({ code, message }: RingraftError): void => {
      this.io.err.write(`kvctl: ${code}: ${escapeKeepingLines(message)}; trying again\n`);
    };
    yield* this.dependencies.readChanges(request, watchTarget, since, { signal, onFailing });
  }

  /** The NATS settings that `--config` has under this name in `remotes`. */
  private findRemote(remoteName: string | undefined): ClusterConfig['nats'] | undefined {
    const remotes = this.args.config === undefined ? undefined : loadClientConfig(this.configPath).remotes;
    return Object.entries(remotes ?? {}).find(([name]) => name === remoteName)?.[1];
  }

  /**
   * Opens the stream of a JetStream bucket. `from` is a name under `remotes` or a list of servers, and by default the
   * cluster's NATS. The cluster's login is never sent to other servers. `credentialsFile` replaces any other login.
   */
  openJetStreamStream(
    address: StreamAddress,
    from: string | undefined,
    credentialsFile: string | undefined,
  ): Promise<JetStreamStream> {
    const { config, servers: ownServers } = this.connectionTarget();
    const remote = this.findRemote(from);
    if (from !== undefined && remote === undefined && !from.includes(':'))
      throw new RingraftError(
        'BAD_REQUEST',
        '--from must be a NATS URL, or a name under "remotes" in the file of --config',
      );
    const servers = [...(from === undefined ? ownServers : (remote?.servers ?? from.split(',')))];
    const baseSettings = from === undefined ? config?.nats : remote;
    const connectionSettings =
      credentialsFile === undefined
        ? baseSettings
        : { credentialsFile, ...(baseSettings?.tls && { tls: baseSettings.tls }) };
    const request = { config: { nats: { ...connectionSettings, servers } }, servers, timeoutMs: this.timeoutMs };
    return this.dependencies.openJetStream(request, address);
  }

  async close(): Promise<void> {
    await this.client?.close();
    await this.applicationConnection?.close();
    await this.clockConnection?.close();
    this.client = undefined;
    this.clockConnection = undefined;
    this.applicationConnection = undefined;
  }

  /** Reads all of standard input. Rejects after Ctrl-C, which also ends the command before a pipe, so the input may be cut short. */
  async readInput(): Promise<Buffer> {
    const bytes = await readAll(this.io.in);
    this.signal.throwIfAborted();
    return bytes;
  }

  parseKey(text: string): Buffer {
    return decodeText(text, this.args.keyEncoding, 'key');
  }

  parseValue(text: string): Buffer {
    return decodeText(text, this.args.valueEncoding, 'value');
  }

  keyText(bytes: Buffer): string {
    return bytes.toString(this.args.keyEncoding);
  }

  valueText(bytes: Buffer): string {
    return bytes.toString(this.args.valueEncoding);
  }
}

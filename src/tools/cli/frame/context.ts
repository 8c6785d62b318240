/** What every command has: the global options, resolved, and a way to the cluster. */
import { existsSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { type Clock, pauseUnlessAborted, RingraftError, systemClock } from '../../../base/index.js';
import { decodeText, type Encoding, parseDuration } from '../../../base/text/index.js';
import type {
  ChangePage,
  ConnectRequest,
  JetStreamEntry,
  ReadingOptions,
  Watched,
} from '../../../client/connection/index.js';
import type { Consistency, RingraftClient } from '../../../client/direct/index.js';
import { type ClusterConfig, loadConfig } from '../../../protocol/config/index.js';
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

/** As yargs hands them over. */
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
  /** The options with a value that are on the command line, as opposed to defaults and variables. */
  readonly typedNames?: readonly string[];
};

export type Dependencies = {
  /** Of the program. */
  readonly version: string;
  connect(request: ConnectRequest): Promise<RingraftClient>;
  /** Every key of a key-value bucket of JetStream. */
  readJetStream(request: Omit<ConnectRequest, 'cluster'>, bucket: string): AsyncIterable<JetStreamEntry>;
  /** Answers to a watch, from a token on, until the signal is aborted. */
  readChanges(
    request: ConnectRequest,
    watched: Watched,
    since: string | undefined,
    options: ReadingOptions,
  ): AsyncIterable<ChangePage>;
  /** The real ones unless a test has its own. */
  readonly clock?: Clock;
  readonly processes?: LocalProcesses;
};

/** Which cluster is meant, and where. */
type Target = Omit<ConnectRequest, 'timeoutMs'>;

const defaultConfig = 'cluster.config.json';
export const defaultTimeout = '5s';
const usualStallMs = 30_000;

const longMs = 3_600_000;

export class Context {
  private client: RingraftClient | undefined;

  constructor(
    readonly io: Io,
    readonly args: GlobalArguments,
    private readonly dependencies: Dependencies,
  ) {}

  /** Whether an option that takes a value is on the command line. A variable may be there for other commands. */
  isTyped(option: string): boolean {
    return this.args.typedNames?.includes(option) === true;
  }

  /** For commands that are about all buckets. An alias may give --bucket to every command, so it is not refused. */
  warnOfBucketOption(): void {
    if (this.isTyped('bucket')) this.io.err.write('kvctl: --bucket has no effect: this command is about all buckets\n');
  }

  get timeoutMs(): number {
    return parseDuration(this.args.timeout ?? defaultTimeout);
  }

  /** How long a long read may go without progress: to give up in the midst of it costs more than to wait. */
  get stallTimeoutMs(): number {
    return this.args.timeout === undefined ? usualStallMs : this.timeoutMs;
  }

  get configPath(): string {
    return resolve(this.args.config ?? defaultConfig);
  }

  /** Where a local cluster keeps what it runs: beside the configuration unless told otherwise. */
  get stateDirectory(): string {
    return resolve(this.args.stateDir ?? `${dirname(this.configPath)}/.ringraft`);
  }

  /**
   * undefined: nobody named one. An empty NATS_URL names none; an empty --server is a mistake, as a rule a variable that is not set.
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

  /** Resolves after so long, or at Ctrl-C. */
  pause(ms: number): Promise<void> {
    return pauseUnlessAborted(this.clock, ms, this.signal);
  }

  /** Resolves at Ctrl-C, and keeps the process there until then. */
  async untilStopped(): Promise<void> {
    while (!this.signal.aborted) await this.pause(longMs);
  }

  /** The cluster: at the servers asked for, else the local one that runs, else at the servers of the configuration named. */
  private target(): Target {
    const local = readState(this.stateDirectory);
    const servers = this.askedServers;
    if (servers !== undefined) return this.targetAt(servers, local);
    const named = this.args.config === undefined ? undefined : loadConfig(this.configPath);
    if (local !== undefined && (named === undefined || this.isOfLocal(local, named))) {
      // To nats-server its own file is nobody, where that is secured.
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
   * Whether a configuration that was named means the cluster on this machine: that was started from it, or it has its servers. Any
   * other means the cluster at its own servers, whatever runs here, and whatever both are called.
   */
  private isOfLocal(local: LocalState, { cluster, nats }: ClusterConfig): boolean {
    if (cluster !== local.cluster) return false;
    if (local.source === undefined || [local.source, local.configPath].includes(this.configPath)) return true;
    return serversOf(local).some((url) => nats.servers.includes(url));
  }

  /**
   * A configuration that merely lies in this directory may say what the cluster at these servers is called, and how to log in. It
   * never says where to go: nobody named it, and where it names no server its default is one that may be somebody else's.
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

  /** Those that still run: the port of one that ended may be another program's by now. */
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

  /** The cluster on this machine, if that is the one that is meant. */
  get local(): LocalState | undefined {
    const state = readState(this.stateDirectory);
    if (state === undefined) return undefined;
    const { servers, cluster } = this.target();
    return cluster === state.cluster && serversOf(state).some((url) => servers.includes(url)) ? state : undefined;
  }

  /** A client of its own for the cluster on this machine, whichever is meant; who asked for it closes it. */
  connectLocal(local: LocalState, timeoutMs: number): Promise<RingraftClient> {
    const { cluster } = local;
    return this.dependencies.connect({ config: localConfig(local), servers: serversOf(local), cluster, timeoutMs });
  }

  async connect(): Promise<RingraftClient> {
    this.client ??= await this.dependencies.connect({ ...this.target(), timeoutMs: this.timeoutMs });
    return this.client;
  }

  /** What there is in the bucket, or has changed since a token, then each change, until Ctrl-C or the signal. */
  changes(
    keys: Omit<Watched, 'bucket'>,
    since: string | undefined,
    signal: AbortSignal = this.signal,
  ): AsyncIterable<ChangePage> {
    return this.changesIn({ ...keys, bucket: this.args.bucket }, signal, since);
  }

  /** The same of any bucket. */
  changesIn(watched: Watched, signal: AbortSignal, since?: string): AsyncIterable<ChangePage> {
    const request = { ...this.target(), timeoutMs: this.timeoutMs };
    const onFailing = ({ code, message }: RingraftError): void => {
      this.io.err.write(`kvctl: ${code}: ${inLines(message)}; trying again\n`);
    };
    return this.dependencies.readChanges(request, watched, since, { signal, onFailing });
  }

  /** At the servers of the cluster unless others are named. */
  jetStream(bucket: string, server: string | undefined): AsyncIterable<JetStreamEntry> {
    const { config, servers } =
      server === undefined ? this.target() : { config: undefined, servers: server.split(',') };
    return this.dependencies.readJetStream({ config, servers, timeoutMs: this.timeoutMs }, bucket);
  }

  async close(): Promise<void> {
    await this.client?.close();
    this.client = undefined;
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

/** Selects the cluster of a command from its options, its environment and the local cluster's files. */
import { existsSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { hasTlsScheme, parseNatsAddress, RingraftError } from '../../../base/index.js';
import type { ConnectRequest } from '../../../client/connection/index.js';
import { type ClientConfig, loadClientConfig } from '../../../protocol/config/index.js';
import {
  commandLineFor,
  defaultConfigName,
  effectiveConfigPathOf,
  isSecuredDirectory,
  type LocalProcesses,
  type LocalState,
  localAdminConfig,
  localClusterAt,
  readBootstrappedCluster,
  readState,
  type StateSearch,
  searchLocationText,
  searchStateDirectory,
  serverUrlsOf,
  stateDirectoryName,
} from '../../local-cluster/index.js';
import type { Io } from '../../terminal/index.js';

type ClusterSelectionOptions = { readonly [Name in 'server' | 'cluster' | 'config' | 'stateDir']?: string | undefined };

/** The servers to connect to. `cluster` is undefined if the servers must be asked for the name. */
export type ConnectionTarget = Pick<ConnectRequest, 'config' | 'servers'> & { readonly cluster: string | undefined };

/** Whether `nats` lists the server, and asks for no more encryption than the URL does. */
function listsServer(nats: ClientConfig['nats'], url: string): boolean {
  const hostOf = (host: string): string => host.toLowerCase().replace(/^localhost$/, '127.0.0.1');
  const named = parseNatsAddress(url);
  return nats.servers
    .map(parseNatsAddress)
    .filter((listed) => nats.tls !== undefined || hasTlsScheme(named) || !hasTlsScheme(listed))
    .some(({ host, port }) => hostOf(host) === hostOf(named.host) && port === named.port);
}

/** TLS stays required, because the URL may have a login of its own. */
function withoutLogin({ nats: { servers, inboxPrefix, tls }, ...config }: ClientConfig): ClientConfig {
  const { certFile: _certFile, keyFile: _keyFile, ...serverTrust } = tls ?? {};
  return { ...config, nats: { servers, inboxPrefix, ...(tls && { tls: serverTrust }) } };
}

export class ClusterSelection {
  private cachedStateSearch: StateSearch | undefined;
  private isTakeoverChecked = false;

  constructor(
    private readonly args: ClusterSelectionOptions,
    private readonly env: Io['env'],
    private readonly processes: LocalProcesses,
  ) {}

  get configPath(): string {
    return resolve(this.args.config ?? defaultConfigName);
  }

  /** The state directory without any search: `--state-dir`, or the one next to the configuration file. */
  get ownStateDirectory(): string {
    return resolve(this.args.stateDir ?? join(dirname(this.configPath), stateDirectoryName));
  }

  get stateSearch(): StateSearch {
    this.cachedStateSearch ??= this.findStateDirectory();
    return this.cachedStateSearch;
  }

  /** The command line that starts the local cluster. A plain `kvctl up` in a subdirectory would create another one. */
  get upCommand(): string {
    const { directory } = this.stateSearch;
    return directory === this.ownStateDirectory ? 'kvctl up' : commandLineFor(directory, 'up');
  }

  private findStateDirectory(): StateSearch {
    const ownSearch = { directory: this.ownStateDirectory, lastSearched: dirname(this.ownStateDirectory) };
    if (this.args.stateDir !== undefined) return ownSearch;
    if (this.args.config === undefined) return searchStateDirectory(process.cwd());
    // The logins of a secured local cluster are in a directory of their own, away from its state.
    const loginDirectory = dirname(this.configPath);
    if (!isSecuredDirectory(loginDirectory) || existsSync(ownSearch.directory)) return ownSearch;
    const searchResult = searchStateDirectory(process.cwd());
    const state = readState(searchResult.directory);
    return state?.secureDirectory === loginDirectory && state.brokers.some(this.isRunning) ? searchResult : ownSearch;
  }

  private readonly isRunning: LocalProcesses['isRunning'] = (process) => this.processes.isRunning(process);

  /**
   * The servers from `--server` or NATS_URL, or undefined if neither names one. An empty NATS_URL counts as unset. An
   * empty `--server` is an error, because it usually comes from an unset shell variable.
   */
  private get explicitServers(): readonly string[] | undefined {
    const { server } = this.args;
    const servers = (server ?? this.env.NATS_URL ?? '')
      .split(',')
      .map((url) => url.trim())
      .filter((url) => url !== '');
    if (servers.length > 0) return servers;
    if (server !== undefined)
      throw new RingraftError('BAD_REQUEST', '--server is empty: it must be the URL of a NATS server');
    return undefined;
  }

  /**
   * Resolves the cluster to connect to. In order of precedence: the explicitly named servers, the local cluster, the
   * servers in `--config`.
   */
  resolveTarget(): ConnectionTarget {
    const localState = readState(this.stateSearch.directory);
    const servers = this.explicitServers;
    if (servers !== undefined) return this.targetForServers(servers, localState);
    const namedConfig = this.args.config === undefined ? undefined : loadClientConfig(this.configPath);
    if (localState !== undefined && (namedConfig === undefined || this.refersToLocal(localState, namedConfig))) {
      // The file that the local cluster was started from has no credentials for a secured nats-server, so prefer the
      // cluster's admin configuration.
      const config =
        namedConfig === undefined || this.configPath === localState.source
          ? (localAdminConfig(localState) ?? namedConfig)
          : namedConfig;
      return {
        config,
        servers: this.runningServers(localState),
        cluster: this.args.cluster ?? localState.cluster,
      };
    }
    if (namedConfig === undefined) throw this.noClusterError();
    const cluster = this.args.cluster ?? namedConfig.cluster;
    if (localState === undefined && !this.isTakeoverChecked)
      this.checkAddressNotTakenOver(cluster, namedConfig.nats.servers);
    this.isTakeoverChecked = true;
    return { config: namedConfig, servers: namedConfig.nats.servers, cluster };
  }

  /**
   * Throws if `--config` is the file of a stopped local cluster, and the local cluster of another directory would
   * respond instead. Most have the same name and port. Programs that the user started from the file are not affected.
   */
  private checkAddressNotTakenOver(cluster: string, servers: readonly string[]): void {
    const { configPath } = this;
    const isEffectiveConfig = basename(dirname(configPath)) === stateDirectoryName;
    const directory = isEffectiveConfig ? dirname(configPath) : this.stateSearch.directory;
    if (!existsSync(effectiveConfigPathOf(directory)) || readState(directory) !== undefined) return;
    const otherCluster = localClusterAt(cluster, servers);
    if (otherCluster === undefined || readState(otherCluster.stateDirectory)?.source === configPath) return;
    if (!isEffectiveConfig && readBootstrappedCluster(directory, configPath)?.source !== configPath) return;
    throw new RingraftError(
      'UNREACHABLE',
      `the local cluster of ${configPath} is stopped, and ${otherCluster.url} now belongs to the one in ${otherCluster.stateDirectory}. Start yours with \`${commandLineFor(directory, 'up')}\`, or select the other with --server`,
    );
  }

  /**
   * Returns whether `--config` refers to the local cluster: the cluster was started from that file, or the file lists
   * one of its servers. Any other file refers to the cluster at its own servers, even if the local cluster has the same
   * name.
   */
  private refersToLocal(localState: LocalState, { cluster, nats }: ClientConfig): boolean {
    if (cluster !== localState.cluster) return false;
    if ([localState.source, localState.configPath].includes(this.configPath)) return true;
    return serverUrlsOf(localState).some((url) => nats.servers.includes(url));
  }

  /**
   * Resolves the target for explicitly named servers. The user did not choose a configuration file that was found in the
   * working directory. So it supplies the cluster's name, but never the servers, and its login only for its own servers.
   */
  private targetForServers(servers: readonly string[], localState: LocalState | undefined): ConnectionTarget {
    const isNamed = this.args.config !== undefined;
    const file = isNamed || existsSync(this.configPath) ? loadClientConfig(this.configPath) : undefined;
    const config = file && (isNamed || servers.every((url) => listsServer(file.nats, url)) ? file : withoutLogin(file));
    const cluster = this.args.cluster ?? config?.cluster;
    if (localState === undefined || !servers.every((url) => serverUrlsOf(localState).includes(url))) {
      return { config, servers, cluster };
    }
    // The administrator's login goes only to the running local cluster, and never replaces a login of the user's choice.
    const hasLogin = isNamed || (config === file && config?.nats.tls !== undefined);
    const login = hasLogin || !localState.brokers.some(this.isRunning) ? undefined : localAdminConfig(localState);
    return { config: login ?? config, servers, cluster: cluster ?? localState.cluster };
  }

  /**
   * Returns the local servers that are still running. Another program may have taken the port of one that has exited.
   */
  private runningServers(localState: LocalState): readonly string[] {
    const brokers = localState.brokers.filter(this.isRunning);
    if (brokers.length > 0) return serverUrlsOf({ ...localState, brokers });
    const message = `the local cluster is no longer running. Start it with \`${this.upCommand}\`, or select another with --server`;
    throw new RingraftError('UNREACHABLE', message);
  }

  private noClusterError(): RingraftError {
    const message = existsSync(effectiveConfigPathOf(this.stateSearch.directory))
      ? `the local cluster is stopped. Start it with \`${this.upCommand}\`, or select another with --server or --config`
      : `no cluster found (${searchLocationText(this.stateSearch)}). Start one with \`kvctl up\`, or select one with --server or --config`;
    return new RingraftError('CONFIG', message);
  }
}

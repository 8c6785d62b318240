/**
 * Reloads a node's logins and certificates, for its own NATS servers and for its remotes.
 *
 * Invariants:
 * 1. Open connections are left alone, so a reload fails no request. The next connection uses the new login.
 * 2. A login is tested on connections of its own. If it is refused and no server accepts it, the earlier settings stay.
 * 3. Reloads do not overlap, and the last one begins after the last request for one.
 */
import { isRingraftError, type Logger, messageOf } from '../../../base/index.js';
import { isConnection } from '../connections/nats-dial.js';
import { ServerPool } from '../lanes/server-pool.js';
import type { NatsOptions } from '../nats-options.js';
import { dialWire } from '../wire-client/wire-dial.js';
import { type LoginFields, loginFieldsOf, type ReloadableLogin, withReloadableLogin } from './reloadable-login.js';

const timeoutMs = 10_000;

type LoginSettings = LoginFields & { readonly servers: readonly string[] };

type LoginConfig = {
  readonly nats: LoginSettings;
  readonly remotes: Readonly<Record<string, LoginSettings>>;
  readonly jetstreamLeafServers?: readonly string[] | undefined;
};

export type LoginReloaderDeps = {
  readonly logger: Logger;
  /** The name of the test connections. A server may drop an open leaf connection that has the same name. */
  readonly name: string;
  /** Reads the configuration again. May throw. */
  readonly readConfig: () => LoginConfig;
};

type LoginTestOutcome =
  { readonly type: 'accepted' } | { readonly type: 'refused' | 'unreachable'; readonly problem: string };

/** Logs in to each server, and disconnects again. Never rejects. */
async function testLogin(options: NatsOptions, isLeaf: boolean): Promise<readonly LoginTestOutcome[]> {
  try {
    const tests = new ServerPool(options.servers).all.map(async (server): Promise<LoginTestOutcome> => {
      const { signal } = new AbortController();
      const attempt = await dialWire(server, options, { lane: 'client', timeoutMs, signal, isLeaf });
      if (isConnection(attempt)) {
        attempt.destroy();
        return { type: 'accepted' };
      }
      const problem = attempt.messageTemplate.replace('PLACES', () => server.shown);
      // A silent server says nothing about the login. A `RingraftError` comes from a file that cannot be read.
      return { type: attempt.isRejection || isRingraftError(attempt.cause) ? 'refused' : 'unreachable', problem };
    });
    return await Promise.all(tests);
  } catch (error) {
    return [{ type: 'refused', problem: messageOf(error) }];
  }
}

/** The logins of a configuration, by their path in it. */
const loginsByPath = ({ nats, remotes }: LoginConfig): ReadonlyMap<string, LoginSettings> =>
  new Map([['nats', nats], ...Object.entries(remotes).map(([name, login]) => [`remotes.${name}`, login] as const)]);

const addressFingerprint = (config: LoginConfig): string =>
  JSON.stringify([
    config.jetstreamLeafServers,
    [...loginsByPath(config)].map(([path, login]) => [path, login.servers]),
  ]);

export class LoginReloader<Config extends LoginConfig> {
  /** The configuration to connect with. Its logins follow the reloads. */
  readonly config: Config;
  private readonly logins = new Map<string, ReloadableLogin & Pick<LoginSettings, 'servers'>>();
  private lastReload: Promise<void> = Promise.resolve();
  private isReloadQueued = false;

  constructor(
    private readonly deps: LoginReloaderDeps,
    config: Config,
  ) {
    const trackLogin = (path: string, settings: LoginSettings): LoginSettings => {
      const login = { current: loginFieldsOf(settings), servers: settings.servers };
      this.logins.set(path, login);
      return withReloadableLogin(settings, login);
    };
    const remotes = Object.entries(config.remotes).map(([name, login]) => [name, trackLogin(`remotes.${name}`, login)]);
    this.config = { ...config, nats: trackLogin('nats', config.nats), remotes: Object.fromEntries(remotes) };
  }

  /** Logs the outcome, and never rejects. */
  reload(): Promise<void> {
    if (this.isReloadQueued) return this.lastReload;
    this.isReloadQueued = true;
    this.lastReload = this.lastReload.then(async () => {
      this.isReloadQueued = false;
      const settings = this.rereadLogins();
      await Promise.all([...this.logins].map(([path, login]) => this.reloadLogin(path, login, settings.get(path))));
    });
    return this.lastReload;
  }

  private rereadLogins(): ReadonlyMap<string, LoginSettings> {
    const { logger, readConfig } = this.deps;
    try {
      const config = readConfig();
      if (addressFingerprint(config) !== addressFingerprint(this.config)) {
        logger.warn({}, 'the server addresses or remotes have changed: restart the node to apply them');
      }
      return loginsByPath(config);
    } catch (error) {
      logger.error({ problem: messageOf(error) }, 'cannot reload the configuration: correct it, and reload again');
      return new Map();
    }
  }

  private async reloadLogin(
    path: string,
    login: ReloadableLogin & Pick<LoginSettings, 'servers'>,
    settings: LoginFields = login.current,
  ): Promise<void> {
    const { logger, name } = this.deps;
    const nextLogin = loginFieldsOf(settings);
    const leafServers = (path === 'nats' && this.config.jetstreamLeafServers) || [];
    const [outcomes, leafOutcomes] = await Promise.all([
      testLogin({ ...nextLogin, name, servers: login.servers }, false),
      testLogin({ ...nextLogin, name, servers: leafServers }, true),
    ]);
    const outcomeTypes = outcomes.map(({ type }) => type);
    const isRefused = outcomeTypes.includes('refused') && !outcomeTypes.includes('accepted');
    login.current = isRefused ? { ...login.current } : nextLogin;
    const problems = [...outcomes, ...leafOutcomes].flatMap((outcome) =>
      outcome.type === 'accepted' ? [] : [outcome.problem],
    );
    if (isRefused) {
      logger.error({ login: path, problems }, 'cannot use the new credentials: correct them, and reload again');
    } else if (problems.length > 0) {
      logger.warn({ login: path, problems }, 'reloaded the credentials, but not every server has accepted them');
    } else logger.info({ login: path }, 'reloaded the credentials');
  }
}

/**
 * Reloads a node's logins and certificates, for its own NATS servers and for its remotes.
 *
 * Invariants:
 * 1. Open connections are left alone, so a reload fails no request. The next connection uses the new login.
 * 2. A login is tested on connections of its own. If it is refused and no server accepts it, the earlier settings stay.
 * 3. Reloads do not overlap, and the last one begins after the last request for one.
 */
import { isRingraftError, type Logger, messageOf } from '../../base/index.js';
import { isConnection } from './nats-dial.js';
import type { NatsOptions } from './nats-options.js';
import { type LoginFields, loginFieldsOf, type ReloadableLogin, withReloadableLogin } from './reloadable-login.js';
import { ServerPool } from './server-pool.js';
import { dialWire } from './wire-dial.js';

const timeoutMs = 10_000;

type Settings = LoginFields & { readonly servers: readonly string[] };

type LoginConfig = {
  readonly nats: Settings;
  readonly remotes: Readonly<Record<string, Settings>>;
  readonly jetstreamLeafServers?: readonly string[] | undefined;
};

export type LoginReloaderParts = {
  readonly logger: Logger;
  /** The name of the test connections. A server may drop an open leaf connection that has the same name. */
  readonly name: string;
  /** Reads the configuration again. May throw. */
  readonly readConfig: () => LoginConfig;
};

type Outcome = { readonly type: 'accepted' } | { readonly type: 'refused' | 'unreachable'; readonly problem: string };

/** Logs in to each server, and disconnects again. Never rejects. */
async function testLogin(options: NatsOptions, isLeaf: boolean): Promise<readonly Outcome[]> {
  try {
    const tests = new ServerPool(options.servers).all.map(async (server): Promise<Outcome> => {
      const { signal } = new AbortController();
      const attempt = await dialWire(server, options, { lane: 'client', timeoutMs, signal, isLeaf });
      if (isConnection(attempt)) {
        attempt.destroy();
        return { type: 'accepted' };
      }
      const problem = attempt.what.replace('PLACES', () => server.shown);
      // A silent server says nothing about the login. A `RingraftError` comes from a file that cannot be read.
      return { type: attempt.isRejection || isRingraftError(attempt.cause) ? 'refused' : 'unreachable', problem };
    });
    return await Promise.all(tests);
  } catch (error) {
    return [{ type: 'refused', problem: messageOf(error) }];
  }
}

/** The logins of a configuration, by their path in it. */
const settingsIn = ({ nats, remotes }: LoginConfig): ReadonlyMap<string, Settings> =>
  new Map([['nats', nats], ...Object.entries(remotes).map(([name, one]) => [`remotes.${name}`, one] as const)]);

const addressesIn = (config: LoginConfig): string =>
  JSON.stringify([config.jetstreamLeafServers, [...settingsIn(config)].map(([path, one]) => [path, one.servers])]);

export class LoginReloader<Config extends LoginConfig> {
  /** The configuration to connect with. Its logins follow the reloads. */
  readonly config: Config;
  private readonly logins = new Map<string, ReloadableLogin & Pick<Settings, 'servers'>>();
  private last: Promise<void> = Promise.resolve();
  private isQueued = false;

  constructor(
    private readonly parts: LoginReloaderParts,
    config: Config,
  ) {
    const track = (path: string, settings: Settings): Settings => {
      const login = { current: loginFieldsOf(settings), servers: settings.servers };
      this.logins.set(path, login);
      return withReloadableLogin(settings, login);
    };
    const remotes = Object.entries(config.remotes).map(([name, one]) => [name, track(`remotes.${name}`, one)]);
    this.config = { ...config, nats: track('nats', config.nats), remotes: Object.fromEntries(remotes) };
  }

  /** Logs the outcome, and never rejects. */
  reload(): Promise<void> {
    if (this.isQueued) return this.last;
    this.isQueued = true;
    this.last = this.last.then(async () => {
      this.isQueued = false;
      const settings = this.readSettings();
      await Promise.all([...this.logins].map(([path, login]) => this.reloadLogin(path, login, settings.get(path))));
    });
    return this.last;
  }

  private readSettings(): ReadonlyMap<string, Settings> {
    const { logger, readConfig } = this.parts;
    try {
      const config = readConfig();
      if (addressesIn(config) !== addressesIn(this.config)) {
        logger.warn({}, 'the server addresses or remotes have changed: restart the node to apply them');
      }
      return settingsIn(config);
    } catch (error) {
      logger.error({ problem: messageOf(error) }, 'cannot reload the configuration: correct it, and reload again');
      return new Map();
    }
  }

  private async reloadLogin(
    path: string,
    login: ReloadableLogin & Pick<Settings, 'servers'>,
    settings: LoginFields = login.current,
  ): Promise<void> {
    const { logger, name } = this.parts;
    const next = loginFieldsOf(settings);
    const leafServers = (path === 'nats' && this.config.jetstreamLeafServers) || [];
    const [outcomes, leafOutcomes] = await Promise.all([
      testLogin({ ...next, name, servers: login.servers }, false),
      testLogin({ ...next, name, servers: leafServers }, true),
    ]);
    const types = outcomes.map(({ type }) => type);
    const isRefused = types.includes('refused') && !types.includes('accepted');
    login.current = isRefused ? { ...login.current } : next;
    const problems = [...outcomes, ...leafOutcomes].flatMap((one) => (one.type === 'accepted' ? [] : [one.problem]));
    if (isRefused) {
      logger.error({ login: path, problems }, 'cannot use the new credentials: correct them, and reload again');
    } else if (problems.length > 0) {
      logger.warn({ login: path, problems }, 'reloaded the credentials, but not every server has accepted them');
    } else logger.info({ login: path }, 'reloaded the credentials');
  }
}

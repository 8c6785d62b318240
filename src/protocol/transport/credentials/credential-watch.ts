/** Keeps the expiry dates of a node's certificates and logins current, for its status and its log. */
import type { Runtime, Timer } from '../../../base/index.js';
import { type Credentials, expiryMessage, isExpiring, type NodeStatus } from '../../wire/index.js';
import type { Bus, TlsServer } from '../bus.js';
import { CredentialExpiryCheck, mergeCredentials, type NatsLogin, tlsServersOf } from './credential-check.js';
import { currentLoginOf, type LoginFields } from './reloadable-login.js';

const checkEveryMs = 5000;
const warningRepeatMs = 86_400_000;

export type CredentialWatchDeps = Pick<Runtime, 'clock' | 'logger'> & {
  readonly bus: Pick<Bus, 'tlsServers'>;
};

/** `remotes` are the logins of mirrors at other clusters. */
export type WatchedLogins = { readonly nats: NatsLogin; readonly remotes: Readonly<Record<string, NatsLogin>> };

export class CredentialExpiryMonitor {
  private readonly expiryChecks: readonly (() => Promise<Credentials>)[];
  private readonly stopController = new AbortController();
  private latestResult: Credentials = { expiries: [], unreadable: [] };
  private lastLoggedMs = new Map<string, number>();
  private timer: Timer | undefined;

  /** Starts checking immediately. */
  constructor(
    private readonly deps: CredentialWatchDeps,
    { nats, remotes }: WatchedLogins,
  ) {
    const remoteChecks = Object.values(remotes).map((remote) => this.createCheck(remote, tlsServersOf));
    this.expiryChecks = [this.createCheck(nats, () => deps.bus.tlsServers ?? []), ...remoteChecks];
    void this.check();
  }

  /** After a reload the check starts afresh, so it reads the new files and asks every server again. */
  private createCheck(configuredLogin: NatsLogin, serversOf: (login: NatsLogin) => readonly TlsServer[]) {
    let check: CredentialExpiryCheck | undefined;
    let checkedLogin: LoginFields | undefined;
    return (): Promise<Credentials> => {
      const currentLogin = currentLoginOf(configuredLogin);
      const login = { ...configuredLogin, ...currentLogin };
      if (check === undefined || currentLogin !== checkedLogin)
        check = new CredentialExpiryCheck(login, this.deps.clock);
      checkedLogin = currentLogin;
      return check.run(serversOf(login), this.stopController.signal);
    };
  }

  get status(): Pick<NodeStatus, 'credentials'> {
    const { expiries, unreadable } = this.latestResult;
    if (expiries.length + unreadable.length === 0) return {};
    const nowMs = this.deps.clock.wallMs();
    return {
      credentials: {
        expiries: expiries.map((expiry) => ({ ...expiry, leftMs: expiry.expiresAtMs - nowMs })),
        unreadable,
      },
    };
  }

  stop(): void {
    this.stopController.abort();
    this.timer?.cancel();
  }

  private async check(): Promise<void> {
    this.latestResult = mergeCredentials(await Promise.all(this.expiryChecks.map((check) => check())));
    if (this.stopController.signal.aborted) return;
    this.warnOfExpiring();
    this.timer = this.deps.clock.after(checkEveryMs, () => void this.check());
  }

  private warnOfExpiring(): void {
    const { clock, logger } = this.deps;
    const nowMs = clock.nowMs();
    this.lastLoggedMs = new Map([...this.lastLoggedMs].filter(([, atMs]) => nowMs - atMs < warningRepeatMs));
    for (const message of this.latestResult.expiries.filter(isExpiring).map(expiryMessage)) {
      if (this.lastLoggedMs.has(message)) continue;
      this.lastLoggedMs.set(message, nowMs);
      logger.warn({}, message);
    }
  }
}

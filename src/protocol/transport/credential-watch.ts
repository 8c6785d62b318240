/** Keeps the expiry dates of a node's certificates and logins current, for its status and its log. */
import type { Clock, Logger, Timer } from '../../base/index.js';
import { type Credentials, expiryWords, isExpiring, type NodeStatus } from '../wire/index.js';
import type { Bus, TlsServer } from './bus.js';
import { CredentialCheck, mergeCredentials, type NatsLogin, tlsServersOf } from './credential-check.js';
import { currentLoginOf, type LoginFields } from './reloadable-login.js';

const checkEveryMs = 5000;
const logEveryMs = 86_400_000;

export type CredentialWatchParts = {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly bus: Pick<Bus, 'tlsServers'>;
};

/** `remotes` are the logins of mirrors at other clusters. */
export type WatchedLogins = { readonly nats: NatsLogin; readonly remotes: Readonly<Record<string, NatsLogin>> };

export class CredentialWatch {
  private readonly checks: readonly (() => Promise<Credentials>)[];
  private readonly stopping = new AbortController();
  private found: Credentials = { expiries: [], unreadable: [] };
  private loggedMs = new Map<string, number>();
  private timer: Timer | undefined;

  /** Starts checking immediately. */
  constructor(
    private readonly parts: CredentialWatchParts,
    { nats, remotes }: WatchedLogins,
  ) {
    const others = Object.values(remotes).map((remote) => this.checkOf(remote, tlsServersOf));
    this.checks = [this.checkOf(nats, () => parts.bus.tlsServers ?? []), ...others];
    void this.check();
  }

  /** After a reload the check starts afresh, so it reads the new files and asks every server again. */
  private checkOf(configured: NatsLogin, serversOf: (login: NatsLogin) => readonly TlsServer[]) {
    let check: CredentialCheck | undefined;
    let checked: LoginFields | undefined;
    return (): Promise<Credentials> => {
      const current = currentLoginOf(configured);
      const login = { ...configured, ...current };
      if (check === undefined || current !== checked) check = new CredentialCheck(login, this.parts.clock);
      checked = current;
      return check.run(serversOf(login), this.stopping.signal);
    };
  }

  get status(): Pick<NodeStatus, 'credentials'> {
    const { expiries, unreadable } = this.found;
    if (expiries.length + unreadable.length === 0) return {};
    const nowMs = this.parts.clock.wallMs();
    return {
      credentials: { expiries: expiries.map((one) => ({ ...one, leftMs: one.expiresAtMs - nowMs })), unreadable },
    };
  }

  stop(): void {
    this.stopping.abort();
    this.timer?.cancel();
  }

  private async check(): Promise<void> {
    this.found = mergeCredentials(await Promise.all(this.checks.map((check) => check())));
    if (this.stopping.signal.aborted) return;
    this.log();
    this.timer = this.parts.clock.after(checkEveryMs, () => void this.check());
  }

  private log(): void {
    const { clock, logger } = this.parts;
    const nowMs = clock.nowMs();
    this.loggedMs = new Map([...this.loggedMs].filter(([, atMs]) => nowMs - atMs < logEveryMs));
    for (const words of this.found.expiries.filter(isExpiring).map(expiryWords)) {
      if (this.loggedMs.has(words)) continue;
      this.loggedMs.set(words, nowMs);
      logger.warn({}, words);
    }
  }
}

/**
 * Health checks for certificates and credentials that expire soon. Each is reported once, however many nodes use it.
 * Pure.
 */
import { type Credentials, isExpiring } from '../../protocol/wire/index.js';
import type { CredentialFinding } from './finding.js';

/** `id` is a node, or a program such as kvctl. */
export type CredentialUser = { readonly id: string; readonly credentials?: Credentials | undefined };

/**
 * These findings are only warnings: open connections outlive a certificate, and a cluster that serves requests is
 * healthy.
 */
export function judgeCredentials(users: readonly CredentialUser[]): readonly CredentialFinding[] {
  const found = new Map<string, CredentialFinding>();
  const note = (identity: readonly unknown[], finding: CredentialFinding): void => {
    const key = JSON.stringify(identity);
    const former = found.get(key);
    found.set(key, former === undefined ? finding : { ...former, users: [...former.users, ...finding.users] });
  };
  for (const { id, credentials } of users) {
    const common = { severity: 'warning', users: [id] } as const;
    for (const expiry of credentials?.expiries.filter(isExpiring) ?? []) {
      const { kind, source, subject, expiresAtMs } = expiry;
      note([kind, source, subject, expiresAtMs], { type: 'credentialExpires', ...common, ...expiry });
    }
    for (const { source, reason } of credentials?.unreadable ?? []) {
      note([source, reason], { type: 'credentialUnreadable', ...common, source, reason });
    }
  }
  return [...found.values()];
}

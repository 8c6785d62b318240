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
export function checkCredentialExpiry(users: readonly CredentialUser[]): readonly CredentialFinding[] {
  const findings = new Map<string, CredentialFinding>();
  const addFinding = (identity: readonly unknown[], finding: CredentialFinding): void => {
    const key = JSON.stringify(identity);
    const existingFinding = findings.get(key);
    findings.set(
      key,
      existingFinding === undefined
        ? finding
        : { ...existingFinding, users: [...existingFinding.users, ...finding.users] },
    );
  };
  for (const { id, credentials } of users) {
    const commonFields = { severity: 'warning', users: [id] } as const;
    for (const expiry of credentials?.expiries.filter(isExpiring) ?? []) {
      const { kind, source, subject, expiresAtMs } = expiry;
      addFinding([kind, source, subject, expiresAtMs], { type: 'credentialExpires', ...commonFields, ...expiry });
    }
    for (const { source, reason } of credentials?.unreadable ?? []) {
      addFinding([source, reason], { type: 'credentialUnreadable', ...commonFields, source, reason });
    }
  }
  return [...findings.values()];
}

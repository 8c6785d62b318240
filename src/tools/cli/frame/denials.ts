/**
 * Explains a request on a bucket that NATS has denied. NATS checks a subject before any node sees it, so an application
 * cannot tell a mistyped bucket from one that belongs to another application.
 */
import { bucketOperations } from '../../security/index.js';

/** Matches the denial of a public subject, with its bucket. Internal subjects begin with `_`, and those of NATS with `$`. */
const deniedRequest = new RegExp(
  `NATS refuses this user the publish to ([^\\s_$]\\S*?\\.(?:${bucketOperations.join('|')})\\.([\\w-]+)[^\\s;]*)`,
);

/** Returns the message unchanged if it reports no such denial. */
export function withExplainedDenial(message: string): string {
  return message.replace(deniedRequest, (_all, subject: string, bucket: string) => {
    return `bucket "${bucket}" does not exist, or this login has no rights to it or to these keys (NATS denied ${subject})`;
  });
}

/** Makes UUIDs deterministic. An application's client names its transactions by them, so they end up in the log. */

import crypto from 'node:crypto';
import { syncBuiltinESMExports } from 'node:module';
import type { Undo } from '../../support/patching.js';

function replaceRandomUuid(randomUUID: typeof crypto.randomUUID): void {
  Object.assign(crypto, { randomUUID });
  syncBuiltinESMExports();
}

export function useSequentialUuids(): Undo {
  const { randomUUID } = crypto;
  let count = 0;
  replaceRandomUuid(() => `00000000-0000-4000-8000-${String(++count).padStart(12, '0')}`);
  return () => replaceRandomUuid(randomUUID);
}

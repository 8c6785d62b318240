/** Split: no key changes. `Splitter` does the work, asynchronously, before and after the entry. */

import { CommandKind, decodeSplitOrder, type SplitRecord } from '../../../protocol/wire/index.js';
import type { Entry } from '../../../raft/index.js';
import type { Effect } from './effect.js';
import { type PreparedEntry, prepare } from './prepared-entry.js';

export const split: Effect = () => ({ code: 0, revision: 0, found: true });

/** A split command is always alone in its entry. Repeating it, as the next leader may, changes nothing. */
export const splitOrderIn = ({ commands }: PreparedEntry): SplitRecord | undefined =>
  commands[0]?.kind === CommandKind.Split ? decodeSplitOrder(commands[0].value) : undefined;

export const splitOrderOf = (entry: Entry): SplitRecord | undefined => splitOrderIn(prepare(entry));

/** Split: no key changes. `Splitter` does the work, asynchronously, before and after the entry. */

import { CommandKind, decodeSplitRecord, type SplitRecord } from '../../../../protocol/wire/index.js';
import type { RaftEntry } from '../../../../raft/index.js';
import type { CommandEffect } from '../effect.js';
import { type PreparedEntry, prepareEntry } from '../prepared-entry.js';

export const split: CommandEffect = () => ({ code: 0, revision: 0, found: true });

/** A split command is always alone in its entry. Repeating it, as the next leader may, changes nothing. */
export const splitRecordIn = ({ commands }: PreparedEntry): SplitRecord | undefined =>
  commands[0]?.kind === CommandKind.Split ? decodeSplitRecord(commands[0].value) : undefined;

export const splitRecordOf = (entry: RaftEntry): SplitRecord | undefined => splitRecordIn(prepareEntry(entry));

/** Purge: removes the key and its history. A removed key that still has history counts as found. */
import { type CommandEffect, notFoundOutcome } from '../effect.js';

export const purge: CommandEffect = (writer, shard, command, previous) =>
  previous === undefined
    ? notFoundOutcome
    : { code: 0, revision: writer.writerOf(command.key).purge(shard, command, previous), found: true };

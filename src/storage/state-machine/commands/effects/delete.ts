/**
 * Delete: removes the key, and leaves its history if the bucket keeps one. An expired key is removed too, but reported
 * as not found.
 */
import { KeyChange, Mark } from '../../../../protocol/wire/index.js';
import { layoutOf } from '../../records/bucket-layouts.js';
import { type CommandEffect, type KeyEffect, notFoundOutcome } from '../effect.js';

export const deleteKey: KeyEffect = (writer, shard, command, previous, current) => {
  if (previous === undefined) return notFoundOutcome;
  if (current !== undefined)
    return { code: 0, revision: writer.writerOf(command.key).remove(shard, command, previous), found: true };
  writer.writerOf(command.key).expire(shard, command, previous);
  return notFoundOutcome;
};

/** A delete outside a transaction. In an ordered bucket it may name a marker, which is written even for a missing key. */
export const deleteOrMark: CommandEffect = (writer, shard, command, previous, current) => {
  const { key, value, expiresAtMs } = command;
  if (value.length === 0 || !layoutOf(key).hasMarkers) return deleteKey(writer, shard, command, previous, current);
  const mark = value[0] as Mark;
  const ownTtlMs = mark === Mark.Transient && expiresAtMs > 0 ? shard.ttlOf(expiresAtMs) : 0;
  const revision = writer.orderedWriter.writeMarker(shard, command, previous, KeyChange.Delete, mark, ownTtlMs);
  return { code: 0, revision, found: current !== undefined };
};

/** kvctl shard: the subcommands, in help order. */
import { defineCommand } from '../frame/command.js';
import { check } from './shard/check.js';
import { info } from './shard/info.js';
import { ls } from './shard/ls.js';
import { move } from './shard/move.js';
import { moves } from './shard/moves.js';
import { rebuild } from './shard/rebuild.js';
import { split } from './shard/split.js';
import { transferLeader } from './shard/transfer-leader.js';

export const shard = defineCommand({
  name: 'shard',
  describe: 'Inspect, move, split and rebuild shards',
  subcommands: [ls, info, check, moves, move, split, transferLeader, rebuild],
});

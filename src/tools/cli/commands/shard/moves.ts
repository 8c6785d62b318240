/** kvctl shard moves: shows the replica moves in progress. */
import { fetchView } from '../../../../router/admin-tasks/index.js';
import { colorsFor } from '../../../terminal/index.js';
import { defineCommand } from '../../frame/command.js';
import { type ViewWithSnapshots, withSnapshotProgress } from '../../output/move-snapshots.js';
import { printOnce, printRepeatedly, watchOption } from '../../output/refresh.js';
import { formatMovesTable, movesSummary } from '../../output/replica-moves.js';

export const moves = defineCommand({
  name: 'moves',
  describe: 'Show the progress of replica moves',
  args: { watch: watchOption },
  examples: [
    ['kvctl shard moves', 'list the active moves and count the queued ones'],
    ['kvctl shard moves --watch', 'refresh every second'],
  ],
  async run(context, args) {
    const client = await context.connect();
    const colors = colorsFor(context.io.out, context.io.env);
    const movesView = {
      load: async (timeoutMs: number): Promise<ViewWithSnapshots> =>
        withSnapshotProgress(client, await fetchView(client, timeoutMs)),
      render: (view: ViewWithSnapshots): string => {
        const table = view.moves.length === 0 ? '' : formatMovesTable(view.moves, colors);
        const { problems, warnings } = view.placement;
        const notes = [
          ...problems.map((text) => `${colors.red('problem:')} ${text}\n`),
          ...warnings.map((text) => `${colors.yellow('warning:')} ${text}\n`),
        ];
        return `${movesSummary(view)}\n${table}${notes.join('')}`;
      },
      toJson: ({ epoch, moves, waitingMoves, problems }: ViewWithSnapshots): object => ({
        epoch,
        moves,
        waitingMoves,
        problems,
      }),
    };
    if (args.watch) await printRepeatedly(context, movesView);
    else await printOnce(context, movesView);
  },
});

/** kvctl shard moves: shows the replica moves in progress. */
import { fetchView } from '../../../../client/admin/index.js';
import { colorsFor, exitCodes } from '../../../terminal/index.js';
import { type Command, flag } from '../../frame/command.js';
import { type ShownView, withSnapshots } from '../../parts/move-snapshots.js';
import { drawMoves, movesSummary } from '../../parts/moves.js';
import { show, watch, watchOption } from '../../parts/watch.js';

export const moves: Command = {
  command: 'moves',
  describe: 'Show the progress of replica moves',
  builder: (parser) =>
    watchOption(parser)
      .example('$0 shard moves', 'list the active moves and count the queued ones')
      .example('$0 shard moves --watch', 'refresh every second'),
  async run(context, args) {
    const client = await context.connect();
    const colors = colorsFor(context.io.out, context.io.env);
    const watched = {
      look: async (timeoutMs: number): Promise<ShownView> => withSnapshots(client, await fetchView(client, timeoutMs)),
      draw: (view: ShownView): string => {
        const table = view.moves.length === 0 ? '' : drawMoves(view.moves, colors);
        const { problems = [], warnings = [] } = view.placement ?? {};
        const notes = [
          ...problems.map((text) => `${colors.red('problem:')} ${text}\n`),
          ...warnings.map((text) => `${colors.yellow('warning:')} ${text}\n`),
        ];
        return `${movesSummary(view)}\n${table}${notes.join('')}`;
      },
      data: ({ epoch, moves, waitingMoves, problems }: ShownView): object => ({
        epoch,
        moves,
        waitingMoves,
        problems,
      }),
    };
    if (flag(args, 'watch')) await watch(context, watched);
    else await show(context, watched);
    return exitCodes.ok;
  },
};

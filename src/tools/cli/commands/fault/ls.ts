/** kvctl fault ls: lists the active faults. */
import { formatDuration } from '../../../../base/index.js';
import { describeFault } from '../../../faults/index.js';
import { colorsFor, exitCodes, json, table, write } from '../../../terminal/index.js';
import type { CliCommand } from '../../frame/command.js';
import { undoText } from './fault-arguments.js';
import { faultTargetOf } from './fault-injection.js';

export const ls: CliCommand = {
  command: 'ls',
  describe: 'List the active faults',
  async run(context) {
    const { io, args } = context;
    const entries = faultTargetOf(context).ledger.list();
    if (args.output === 'json') {
      const rows = entries.map(({ id, spec, sinceMs }) => ({
        id,
        fault: spec,
        since: new Date(sinceMs).toISOString(),
      }));
      await write(io.out, json(rows));
      return exitCodes.ok;
    }
    if (entries.length === 0) {
      io.err.write('no active faults\n');
      return exitCodes.ok;
    }
    const rows = entries.map(({ id, spec, sinceMs }) => {
      const seconds = Math.max(0, Math.round((context.clock.wallMs() - sinceMs) / 1000));
      return [id, describeFault(spec), formatDuration(1000 * seconds), undoText(spec, id)];
    });
    const columns = [{ name: 'ID' }, { name: 'FAULT' }, { name: 'FOR', right: true }, { name: 'UNDO' }];
    await write(io.out, table(columns, rows, colorsFor(io.out, io.env)));
    return exitCodes.ok;
  },
};

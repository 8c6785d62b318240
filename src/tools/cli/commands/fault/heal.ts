/** kvctl fault heal: removes one fault, or all faults. */
import { RingraftError } from '../../../../base/index.js';
import { healAll, removeFault } from '../../../faults/index.js';
import { exitCodes, json, write } from '../../../terminal/index.js';
import { type CliCommand, optionalStringArg } from '../../frame/command.js';
import { faultTargetOf } from './fault-injection.js';

export const heal: CliCommand = {
  command: 'heal [id]',
  describe: 'Remove one fault or all faults; restarts processes and restores links',
  builder: (parser) =>
    parser.positional('id', { type: 'string', describe: 'Fault id from `kvctl fault ls` [default: all faults]' }),
  async run(context, args) {
    const { io } = context;
    const faultTarget = faultTargetOf(context);
    const id = optionalStringArg(args, 'id');
    const matchingFaults = faultTarget.ledger.list().filter((entry) => id === undefined || entry.id === id);
    if (id === undefined) await healAll(faultTarget);
    else {
      const [entry] = matchingFaults;
      if (entry === undefined)
        throw new RingraftError('NOT_FOUND', `fault ${id} not found. List the active faults with \`kvctl fault ls\``);
      await removeFault(faultTarget, entry);
    }
    const ids = matchingFaults.map((entry) => entry.id);
    if (context.args.output === 'json') await write(io.out, json({ healed: ids }));
    else await write(io.out, `healed ${ids.length === 0 ? 'nothing: no fault was active' : ids.join(', ')}\n`);
    return exitCodes.ok;
  },
};

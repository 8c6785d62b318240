/** Goal: every event of `npm run measure` passes its checks and reports its figures. Method: the program itself, at a small size. */
import { join } from 'node:path';
import t from '#tap';
import { runProgram } from '../../../support/cluster.js';

const programPath = join(import.meta.dirname, '..', '..', '..', 'harness', 'measure', 'events.js');
const small = '--keys 200 --rate 2 --seconds 1 --shards 2 -o json';

const figuresByEvent = {
  join: ['startToServingMs', 'placedMs', 'replicas', 'moved', 'idealMoved', 'idealBytes'],
  'death --nodes 4': ['held', 'downMs', 'wholeMs'],
  'drain --nodes 4': ['held', 'killedMs', 'managedAfterMs', 'drainedMs'],
  rolling: ['worstMs'],
};

for (const [event, figures] of Object.entries(figuresByEvent)) {
  t.test(`${event} loses nothing and reports its figures`, async (t) => {
    const { code, stdout, stderr } = await runProgram(programPath, `${event} ${small}`.split(' '));
    t.equal(code, 0, stderr);
    const report = JSON.parse(stdout.toString());
    t.match(report, { failed: 0, violations: { count: 0 } });
    for (const figure of [...figures, 'atHomeMs']) t.ok(report[figure] > 0, figure);
    t.same([report.phases[0].phase, report.phases.at(-1).phase], ['before', 'after']);
  });
}

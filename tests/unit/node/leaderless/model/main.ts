/**
 * Runs the model any number of times, and prints the trace of a failing run: `node
 * dist/tests/unit/node/leaderless/model/main.js [runs] [mistake] [first seed]`.
 */
import { describeRun, type Mistake, playRuns } from './play.js';

const [runs = '100000', name = 'none', from = '1'] = process.argv.slice(2);
const mistake = name as Mistake;
const failure = playRuns(Number(from), Number(runs), mistake);
console.log(
  failure === undefined ? `${name}: ${runs} runs, nothing wrong` : `${name}: seed ${failure.seed}: ${failure.wrong}`,
);
if (failure !== undefined && runs === '1') console.log(describeRun(failure.seed, mistake));
process.exitCode = failure === undefined ? 0 : 1;

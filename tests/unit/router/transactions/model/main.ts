/**
 * Runs the model any number of times: `node dist/tests/unit/router/transactions/model/main.js [runs] [mistake]
 * [first seed]`.
 */
import { type Mistake, playRuns } from './play.js';

const [runs = '100000', name = 'none', from = '1'] = process.argv.slice(2);
const failure = playRuns(Number(from), Number(runs), name === 'none' ? undefined : (name as Mistake));
console.log(
  failure === undefined ? `${name}: ${runs} runs, nothing wrong` : `${name}: seed ${failure.seed}: ${failure.wrong}`,
);
process.exitCode = failure === undefined ? 0 : 1;

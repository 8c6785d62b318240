// `imports` in package.json resolves `#tap` to this file under ava, and `#ava` under tap.
const rightTool = process.execArgv.includes('--conditions=ava') ? 'tap' : 'ava';

function refuse() {
  throw new Error(`This test file is written for ${rightTool}. Run it with \`npx ${rightTool}\`.`);
}

export default refuse();

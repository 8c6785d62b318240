/** Where the pages of the console begin. */
import { render } from 'preact';
import { App } from './app.js';

render(<App />, document.getElementById('console') as HTMLElement);

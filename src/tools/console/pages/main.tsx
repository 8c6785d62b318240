/** The browser entry point of the web console. */
import { render } from 'preact';
import { App } from './app.js';

render(<App />, document.getElementById('console') as HTMLElement);

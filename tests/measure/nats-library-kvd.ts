/** A kvd whose lanes use the `nats` package if LANES is `nats`. The product has no such switch, so a module hook swaps the dial. */
import { register } from 'node:module';

const moduleOf = (source: string): string => `data:text/javascript,${encodeURIComponent(source)}`;
const built = (path: string): string => new URL(`../../src/${path}`, import.meta.url).href;

const dial =
  process.env.LANES === 'nats'
    ? moduleOf(
        `export { dialLibrary as dialWire } from ${JSON.stringify(built('protocol/transport/library-dial.js'))};`,
      )
    : './wire-dial.js';
register(
  moduleOf(`export const resolve = (name, context, next) =>
    next(name === './wire-dial.js' && context.parentURL.endsWith('/wire-bus.js') ? ${JSON.stringify(dial)} : name);`),
);
await import(built('node/main.js'));

/** A kvd whose lanes use the `nats` package if LANES is `nats`. The product has no such switch, so a module hook swaps the dial. */
import { register } from 'node:module';

const dataUrlOf = (source: string): string => `data:text/javascript,${encodeURIComponent(source)}`;
const builtUrlOf = (path: string): string => new URL(`../../../src/${path}`, import.meta.url).href;

const dialUrl =
  process.env.LANES === 'nats'
    ? dataUrlOf(
        `export { dialLibrary as dialWire } from ${JSON.stringify(builtUrlOf('protocol/transport/nats-js/library-dial.js'))};`,
      )
    : './wire-dial.js';
register(
  dataUrlOf(`export const resolve = (name, context, next) =>
    next(name === './wire-dial.js' && context.parentURL.endsWith('/wire-bus.js') ? ${JSON.stringify(dialUrl)} : name);`),
);
await import(builtUrlOf('node/main.js'));

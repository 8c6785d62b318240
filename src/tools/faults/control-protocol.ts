/**
 * The control protocol of the fault server: `POST /<operation>` with a JSON body on a Unix socket. The response is
 * `{"result": …}` or, with a status of 400 or more, `{"error": {code, message, happened, fields}}`.
 */
import { errorCodes, RingraftError } from '../../base/index.js';
import { JsonFieldReader } from './json-field-reader.js';
import type { FaultControl, Link, LinkEffect, LinkFault } from './types.js';

export const controlOperations = ['inject', 'remove', 'heal', 'list', 'reset', 'probe'] as const;
export type FaultControlOperation = (typeof controlOperations)[number];

export type FaultControlResponse = { readonly result: unknown } | { readonly error: unknown };

const maxProbeMs = 600_000;
const maxProbeBytes = 512 * 1024;

function readEffect(reader: JsonFieldReader): LinkEffect {
  const cut = reader.field('cut').optional((valueReader) => valueReader.boolean());
  const readNumberField = (name: Exclude<keyof LinkEffect, 'cut'>): LinkEffect => {
    const value = reader.field(name).optional((valueReader) => valueReader.number());
    return value === undefined ? {} : { [name]: value };
  };
  return {
    ...(cut === undefined ? {} : { cut }),
    ...readNumberField('delayMs'),
    ...readNumberField('jitterMs'),
    ...readNumberField('lossShare'),
    ...readNumberField('bytesPerSecond'),
  };
}

const readLink = (reader: JsonFieldReader): Link => ({
  from: reader.field('from').text(),
  to: reader.field('to').text(),
});

const readFault = (reader: JsonFieldReader): LinkFault => ({
  id: reader.field('id').text(),
  description: reader.field('description').text(),
  effects: reader
    .field('effects')
    .items((valueReader) => ({ ...readLink(valueReader), effect: readEffect(valueReader.field('effect')) })),
});

/** Parses the request body and performs the operation. Throws BAD_REQUEST if the body is invalid. */
export async function performOperation(
  control: FaultControl,
  operation: FaultControlOperation,
  body: unknown,
): Promise<unknown> {
  const reader = new JsonFieldReader(body, operation, 'BAD_REQUEST');
  switch (operation) {
    case 'inject':
      await control.inject(readFault(reader.field('fault')));
      return null;
    case 'remove':
      return control.remove(reader.field('id').text());
    case 'heal':
      return control.heal();
    case 'list':
      return control.list();
    case 'reset':
      return control.reset(reader.field('links').items(readLink));
    case 'probe':
      return control.probe(
        Math.min(Math.max(reader.field('timeoutMs').number(), 0), maxProbeMs),
        Math.min(Math.max(reader.field('bytes').number(), 0), maxProbeBytes),
      );
  }
}

export const encodeError = ({ code, message, happened, fields }: RingraftError): unknown => ({
  code,
  message,
  happened,
  fields,
});

/** Rebuilds the error that the server threw. Throws UNREACHABLE if it is malformed. */
export function decodeError(error: unknown): RingraftError {
  const reader = new JsonFieldReader(error, 'error', 'UNREACHABLE');
  const fields = (error as { readonly fields?: Readonly<Record<string, unknown>> }).fields;
  return new RingraftError(reader.field('code').oneOf(errorCodes), reader.field('message').text(), {
    happened: reader.field('happened').oneOf(['no', 'unknown']),
    ...(fields === undefined ? {} : { fields }),
  });
}

/**
 * The protobuf codecs of scans and of ReadIndex requests. Decoded bytes are views of the input; decoders throw
 * BAD_REQUEST.
 */
import { messages } from '../../proto/index.js';
import type { ReadIndexRequest, ReadIndexResponse, ScanRequest, ShardScanPage } from '../operations.js';
import { decode, encode, typedCodec } from './message-codec.js';

const scanRequestCodec = typedCodec<ScanRequest>(messages.ScanRequest);
const scanPageCodec = typedCodec<ShardScanPage>(messages.ScanPage);
const readIndexRequestCodec = typedCodec<ReadIndexRequest>(messages.ReadIndexRequest);
const readIndexResponseCodec = typedCodec<ReadIndexResponse>(messages.ReadIndexAnswer);

export const encodeScanRequest = (request: ScanRequest): Buffer => encode(scanRequestCodec, request);

export const decodeScanRequest = (payload: Buffer): ScanRequest =>
  decode(scanRequestCodec, payload, 'malformed scan request');

export const encodeScanPage = (page: ShardScanPage): Buffer => encode(scanPageCodec, page);

export const decodeScanPage = (payload: Buffer): ShardScanPage =>
  decode(scanPageCodec, payload, 'malformed scan response');

export const encodeReadIndexRequest = (request: ReadIndexRequest): Buffer => encode(readIndexRequestCodec, request);

export const decodeReadIndexRequest = (payload: Buffer): ReadIndexRequest =>
  decode(readIndexRequestCodec, payload, 'malformed read index request');

export const encodeReadIndexResponse = (response: ReadIndexResponse): Buffer =>
  encode(readIndexResponseCodec, response);

export const decodeReadIndexResponse = (payload: Buffer): ReadIndexResponse =>
  decode(readIndexResponseCodec, payload, 'malformed read index response');

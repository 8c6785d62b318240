/**
 * The protobuf codecs of scans and of ReadIndex requests. Decoded bytes are views of the input; decoders throw
 * BAD_REQUEST.
 */
import { messages } from '../proto/index.js';
import { codec, decode, encode } from './message-codec.js';
import type { ReadIndexAnswer, ReadIndexRequest, ScanPage, ScanRequest } from './operations.js';

const scanRequest = codec<ScanRequest>(messages.ScanRequest);
const scanPage = codec<ScanPage>(messages.ScanPage);
const readIndexRequest = codec<ReadIndexRequest>(messages.ReadIndexRequest);
const readIndexAnswer = codec<ReadIndexAnswer>(messages.ReadIndexAnswer);

export const encodeScanRequest = (request: ScanRequest): Buffer => encode(scanRequest, request);

export const decodeScanRequest = (payload: Buffer): ScanRequest =>
  decode(scanRequest, payload, 'malformed scan request');

export const encodeScanPage = (page: ScanPage): Buffer => encode(scanPage, page);

export const decodeScanPage = (payload: Buffer): ScanPage => decode(scanPage, payload, 'malformed scan response');

export const encodeReadIndexRequest = (request: ReadIndexRequest): Buffer => encode(readIndexRequest, request);

export const decodeReadIndexRequest = (payload: Buffer): ReadIndexRequest =>
  decode(readIndexRequest, payload, 'malformed read index request');

export const encodeReadIndexAnswer = (answer: ReadIndexAnswer): Buffer => encode(readIndexAnswer, answer);

export const decodeReadIndexAnswer = (payload: Buffer): ReadIndexAnswer =>
  decode(readIndexAnswer, payload, 'malformed read index response');

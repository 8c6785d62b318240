/**
 * The protobuf codecs of scans and of ReadIndex requests. Decoded bytes are views of the input; decoders throw
 * BAD_REQUEST.
 */
import { typedMessages } from '../../proto/index.js';
import type { ReadIndexRequest, ReadIndexResponse, ScanRequest, ShardScanPage } from '../operations.js';
import { decode, encode } from './message-codec.js';

export const encodeScanRequest = (request: ScanRequest): Buffer => encode(typedMessages.ScanRequest, request);

export const decodeScanRequest = (payload: Buffer): ScanRequest =>
  decode(typedMessages.ScanRequest, payload, 'malformed scan request');

export const encodeScanPage = (page: ShardScanPage): Buffer => encode(typedMessages.ScanPage, page);

export const decodeScanPage = (payload: Buffer): ShardScanPage =>
  decode(typedMessages.ScanPage, payload, 'malformed scan response');

export const encodeReadIndexRequest = (request: ReadIndexRequest): Buffer =>
  encode(typedMessages.ReadIndexRequest, request);

export const decodeReadIndexRequest = (payload: Buffer): ReadIndexRequest =>
  decode(typedMessages.ReadIndexRequest, payload, 'malformed read index request');

export const encodeReadIndexResponse = (response: ReadIndexResponse): Buffer =>
  encode(typedMessages.ReadIndexAnswer, response);

export const decodeReadIndexResponse = (payload: Buffer): ReadIndexResponse =>
  decode(typedMessages.ReadIndexAnswer, payload, 'malformed read index response');

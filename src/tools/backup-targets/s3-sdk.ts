/**
 * Re-exports the parts of the AWS SDK that are used. No other file imports the SDK. scripts/build/bundle.mjs bundles this
 * file separately into `dist/s3`, so it must import nothing from Ringraft.
 */
export {
  type $Command,
  DeleteObjectCommand,
  GetObjectCommand,
  ListObjectsV2Command,
  type ListObjectsV2CommandOutput,
  PutObjectCommand,
  S3Client,
  type S3ClientConfig,
  type S3ClientResolvedConfig,
  type ServiceInputTypes,
  type ServiceOutputTypes,
} from '@aws-sdk/client-s3';
export { defaultProvider } from '@aws-sdk/credential-provider-node';
export { loadConfig, NODE_REGION_CONFIG_FILE_OPTIONS } from '@smithy/core/config';
export { HttpRequest, HttpResponse } from '@smithy/core/protocols';

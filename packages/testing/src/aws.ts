// The settings of the AWS SDK's clients in tests. They leave the SDK nothing to look for on the machine or its network.
import { Agent as HttpAgent } from 'node:http';
import { Agent as HttpsAgent } from 'node:https';

type AwsService = 'sqs' | 'sns';

/** The part of a client's configuration that {@link awsSettings} sets. */
interface AwsSettings {
  readonly endpoint: string;
  readonly region: string;
  readonly credentials: { accessKeyId: string; secretAccessKey: string; sessionToken?: string };
  readonly defaultsMode: 'legacy';
  readonly requestHandler?: { httpAgent: HttpAgent; httpsAgent: HttpsAgent };
}

/**
 * The configuration of a client for the address of the service `sqs`. That of AWS itself is
 * `https://KEY:SECRET@sqs.REGION.amazonaws.com`, with `?token=` for a session. With `relay`, all connections go there.
 */
export function awsSettings(url: string, service: AwsService, relay?: string): AwsSettings {
  process.env['AWS_EC2_METADATA_DISABLED'] = 'true';
  const { username, password, hostname, searchParams } = new URL(url);
  const sessionToken = searchParams.get('token');
  const through = relay === undefined ? undefined : new URL(relay);
  const agent = through && { keepAlive: true, host: through.hostname, port: Number(through.port) };
  return {
    endpoint: endpointOf(url, service).origin,
    region: /^sqs\.([a-z\d-]+)\./.exec(hostname)?.[1] ?? 'us-east-1',
    credentials: {
      accessKeyId: decodeURIComponent(username) || 'test',
      secretAccessKey: decodeURIComponent(password) || 'test',
      ...(sessionToken !== null && { sessionToken }),
    },
    defaultsMode: 'legacy',
    ...(agent && { requestHandler: { httpAgent: new HttpAgent(agent), httpsAgent: new HttpsAgent(agent) } }),
  };
}

/** The host and port of one service, as a relay needs them. */
export function awsAddress(url: string, service: AwsService): string {
  const { protocol, hostname, port } = endpointOf(url, service);
  return `tcp://${hostname}:${port || (protocol === 'https:' ? '443' : '80')}`;
}

function endpointOf(url: string, service: AwsService): URL {
  const endpoint = new URL(url);
  endpoint.hostname = endpoint.hostname.replace(/^sqs\./, `${service}.`);
  return endpoint;
}

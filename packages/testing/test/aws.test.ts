import { awsAddress, awsSettings } from '@quorate/testing/aws';
import { expect, test } from 'vitest';

test('the address of AWS gives each client its endpoint, the region and the credentials', () => {
  const url = 'https://KEY:se%2Fcret@sqs.eu-west-1.amazonaws.com?token=abc';
  expect(awsSettings(url, 'sns')).toMatchObject({
    endpoint: 'https://sns.eu-west-1.amazonaws.com',
    region: 'eu-west-1',
    credentials: { accessKeyId: 'KEY', secretAccessKey: 'se/cret', sessionToken: 'abc' },
  });
  expect(awsAddress(url, 'sqs')).toBe('tcp://sqs.eu-west-1.amazonaws.com:443');
});

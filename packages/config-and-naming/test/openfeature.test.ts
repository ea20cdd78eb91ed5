import { openConfig } from '@quorate/config-and-naming';
import { memoryBackend } from '@quorate/config-and-naming/memory';
import { followInConfigService } from '@quorate/config-and-naming/nestjs-config';
import { openFeatureProvider } from '@quorate/config-and-naming/openfeature';
import { ConfigService } from '@nestjs/config';
import { OpenFeature, ProviderEvents } from '@openfeature/server-sdk';
import { expect, it, vi } from 'vitest';
import { z } from 'zod';

const schemas = {
  'new-checkout': z.boolean().default(false),
  limit: z.number().default(10),
  theme: z.object({ colour: z.string() }).default({ colour: 'red' }),
};
const open = () => openConfig({ backend: memoryBackend(), namespace: 'shop', schemas });

it('OpenFeature answers with the values of a configuration, and tells when they change', async () => {
  await using config = await open();
  await OpenFeature.setProviderAndWait('shop', openFeatureProvider(config));
  const flags = OpenFeature.getClient('shop');
  const changed = vi.fn();
  flags.addHandler(ProviderEvents.ConfigurationChanged, (details) => {
    changed(details?.flagsChanged);
  });
  expect(await flags.getBooleanValue('new-checkout', true)).toBe(false);
  await config.publish({ 'new-checkout': true, theme: { colour: 'blue' } });
  await expect.poll(() => changed).toHaveBeenCalledWith(['new-checkout', 'theme']);
  expect(await flags.getBooleanDetails('new-checkout', false)).toMatchObject({
    value: true,
    reason: 'STATIC',
    flagMetadata: { version: 1 },
  });
  expect(await flags.getNumberValue('limit', 0)).toBe(10);
  expect(await flags.getObjectValue('theme', {})).toEqual({ colour: 'blue' });
  expect(await flags.getStringDetails('limit', 'x')).toMatchObject({
    value: 'x',
    errorCode: 'TYPE_MISMATCH',
  });
  expect(await flags.getStringDetails('nothing', 'x')).toMatchObject({
    value: 'x',
    errorCode: 'FLAG_NOT_FOUND',
  });
  await OpenFeature.close();
});

it('the ConfigService of NestJS has the newest values', async () => {
  await using config = await open();
  const service = new ConfigService<Record<string, unknown>>();
  followInConfigService(service, config);
  expect(service.get('limit')).toBe(10);
  await config.publish({ limit: 20 });
  await expect.poll((): unknown => service.get('limit')).toBe(20);
  expect(service.get('theme.colour')).toBe('red');
});

import { InvalidOptionError, optionNames, type Runtime, systemRuntime } from '@quorate/runtime';
import { isIdentifier } from '@quorate/runtime/internal';
import { auditWrite } from './audit.js';
import { entryOf } from '../mirror/bounded-backend.js';
import type { Backend } from '../contract.js';
import { accessKey, type Grant, hashOf, isSecretOf, type StoredGrant } from '../core/access.js';
import { nameOption } from '../core/releases.js';

/** Options of {@link grantAccess} and {@link revokeAccess}. */
export interface AccessOptions {
  /** The name that the audit log shows. */
  readonly author?: string | undefined;
  /** @defaultValue systemRuntime */
  readonly runtime?: Runtime | undefined;
}

/**
 * Gives somebody access over HTTP, and resolves with the token, which is kept nowhere. A second grant for one name replaces
 * the first, and its token.
 */
export async function grantAccess(
  backend: Backend,
  grant: Grant,
  options: AccessOptions = {},
): Promise<string> {
  optionNames('grantAccess', options, { author: true, runtime: true });
  const { name, role, namespaces } = optionNames('grant', grant, {
    name: true,
    role: true,
    namespaces: true,
  });
  if (nameOption('name', name).includes('.')) throw new InvalidOptionError('name', name, 'without a dot');
  if (!['reader', 'publisher'].includes(role))
    throw new InvalidOptionError('role', role, 'reader or publisher');
  for (const namespace of namespaces) nameOption('namespace', namespace);
  const secret = Buffer.from((options.runtime ?? systemRuntime).randomBytes(24)).toString('base64url');
  const stored: StoredGrant = { role, namespaces, hash: hashOf(secret) };
  await backend.publish([
    { key: accessKey(name), value: JSON.stringify(stored) },
    auditWrite({ action: 'grant', subject: name, detail: `${role} of ${namespaces.join(', ')}` }, options),
  ]);
  return `${name}.${secret}`;
}

/** Takes access away. Requests in flight end as before, and watches of the token end before their next message. */
export async function revokeAccess(
  backend: Backend,
  name: string,
  options: AccessOptions = {},
): Promise<void> {
  optionNames('revokeAccess', options, { author: true, runtime: true });
  await backend.publish([
    { key: accessKey(nameOption('name', name)), value: null },
    auditWrite({ action: 'revoke', subject: name, detail: 'all access' }, options),
  ]);
}

/** The grant of a token, with its name; undefined if the token is not valid. */
export async function grantOf(
  backend: Backend,
  token: string,
): Promise<(StoredGrant & { readonly name: string }) | undefined> {
  const dot = token.indexOf('.');
  const name = token.slice(0, Math.max(0, dot));
  const key = accessKey(name);
  const entry = isIdentifier(key) && name !== '' ? await entryOf(backend, key) : undefined;
  if (entry === undefined) return undefined;
  const grant = JSON.parse(entry.value) as StoredGrant;
  return isSecretOf(grant, token.slice(dot + 1)) ? { ...grant, name } : undefined;
}

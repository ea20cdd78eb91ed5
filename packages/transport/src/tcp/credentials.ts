/** Checks a node's own certificate as a peer would that has the same `ca` and `verifyNodeId`. */
import { X509Certificate } from 'node:crypto';
import type { NodeId } from '../contract.js';
import { namesNode, subjectNames } from '../core/subject-names.js';
import type { TcpTlsOptions } from './options.js';
import { certificateBlocks } from './sockets.js';

/** A certificate, followed by the one that issued it, and so on. */
export type Chain = readonly [X509Certificate, ...X509Certificate[]];

const USES = { server: '1.3.6.1.5.5.7.3.1', client: '1.3.6.1.5.5.7.3.2' };

/** The chain of this node's certificate, as far as `cert` and `ca` have it. Of a renewed authority, the later one counts. */
export function chainOf({ cert, ca }: TcpTlsOptions): Chain {
  // OpenSSL prefers the trusted certificates to those that the peer sends.
  const issuers = [certificatesOf(ca), certificatesOf(cert).slice(1)].flatMap((list) =>
    list.sort((one, other) => endOf(other) - endOf(one)),
  );
  const chain: [X509Certificate, ...X509Certificate[]] = [new X509Certificate(cert)];
  for (let [last] = chain; !isSelfSigned(last);) {
    const issuer = issuers.find(
      (one) => !chain.includes(one) && last.checkIssued(one) && last.verify(one.publicKey),
    );
    if (issuer === undefined) break;
    chain.push((last = issuer));
  }
  return chain;
}

/** The end of a certificate, in milliseconds since the Unix epoch. */
export function endOf({ validTo }: X509Certificate): number {
  return Date.parse(validTo);
}

/** Describes why such a peer would refuse this node; undefined if it would not. */
export function credentialsFault(tls: TcpTlsOptions, self: NodeId, nowMs: number): string | undefined {
  const chain = chainOf(tls);
  const [own] = chain;
  const top = chain.at(-1) ?? own;
  if (!isSelfSigned(top) || !certificatesOf(tls.ca).some(({ raw }) => raw.equals(top.raw)))
    return `the authority ${JSON.stringify(top.issuer)} is not in ca, or an intermediate certificate is missing`;
  for (const one of chain) {
    const name = JSON.stringify(one.subject);
    if (nowMs < Date.parse(one.validFrom)) return `${name} is not valid before ${one.validFrom}`;
    if (nowMs > endOf(one)) return `${name} expired at ${one.validTo}`;
    if (one !== own && one !== top && !one.ca) return `${name} is not a certificate authority`;
    // Node gives the extended key usage under this name, and undefined if any use is allowed.
    const uses = one.keyUsage as readonly string[] | undefined;
    const [missing] = Object.entries(USES).find(([, id]) => uses?.includes(id) === false) ?? [];
    if (missing !== undefined) return `${name} does not allow ${missing} use`;
  }
  const names = subjectNames(own.subjectAltName);
  return isNamed(tls, names, self)
    ? undefined
    : `it is for [${names.join(', ')}], not for ${JSON.stringify(self)}`;
}

function isNamed(
  { verifyNodeId = namesNode }: TcpTlsOptions,
  names: readonly string[],
  self: NodeId,
): boolean {
  try {
    return verifyNodeId(names, self);
  } catch {
    return false;
  }
}

function isSelfSigned(certificate: X509Certificate): boolean {
  return certificate.subject === certificate.issuer && certificate.verify(certificate.publicKey);
}

function certificatesOf(pem: TcpTlsOptions['ca']): X509Certificate[] {
  return [pem]
    .flat()
    .flatMap((part) => certificateBlocks(Buffer.from(part).toString()))
    .map((block) => new X509Certificate(block));
}

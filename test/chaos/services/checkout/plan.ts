// The checkout of the three services. `orders` and `billing` both run it, and both number their orders from 1.
//
//     orders, billing ──▶ gateway ──▶ reserve each line   the replicas of `stock`
//                                 └─▶ charge              one process of this release and one of the last, on one database

/** The tables of the checkout, in every database. No constraint hides a second effect. */
export const CHECKOUT_TABLES = `
  create table purchase (id serial, skus text[] not null, cents int not null, outcome text, receipt text);
  create table movement (purchase text not null, sku text not null, change int not null);
  create table charge (purchase text not null, cents int not null)`;

/** The only two reasons for which an order may be cancelled: this article, and an amount above the limit. */
export const SOLD_OUT = 'unicorn';
export const CREDIT_LIMIT = 900;

/** The way from callers to participants. */
export interface Wiring {
  readonly gatewayUrl: string;
  /** The Unix socket on which this process serves its participant. */
  readonly socket: string;
}

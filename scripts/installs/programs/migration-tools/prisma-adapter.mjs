// The connection of Prisma's schema engine in WebAssembly. Its adapter for PostgreSQL lacks two things that the native engine has.
import { PrismaLibSQL } from '@prisma/adapter-libsql';
import { PrismaPg } from '@prisma/adapter-pg';
import pg from 'pg';

export async function adapterFor(dialect, url) {
  if (dialect === 'sqlite') return new PrismaLibSQL({ url: `file:${url}` });
  // It does not know the type "char" of the catalog.
  const { CHAR, TEXT } = pg.types.builtins;
  const { addFields } = pg.Result.prototype;
  pg.Result.prototype.addFields = function (fields) {
    addFields.call(
      this,
      fields.map((one) => (one.dataTypeID === CHAR ? { ...one, dataTypeID: TEXT } : one)),
    );
  };
  // It cuts a script at each semicolon, also inside a function.
  const factory = new PrismaPg({ connectionString: url });
  const connect = factory.connect.bind(factory);
  factory.connect = async () => {
    const adapter = await connect();
    adapter.executeScript = async (script) => void (await adapter.underlyingDriver().query(script));
    return adapter;
  };
  return factory;
}

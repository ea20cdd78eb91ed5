// Runs one command of a migration tool in the present folder, for a service whose only table is `invoice`.
// It prints "OFFERS TO DROP" if the tool asks to drop our tables, or writes that into a migration.
import { spawnSync } from 'node:child_process';
import { appendFileSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const [tool, ...words] = process.argv[2].split(' ');
const command = words.join(' ');
const { dialect, url, hasSetting, tables } = JSON.parse(process.argv[3]);
const printed = () => readFileSync('quorate.sql', 'utf8');
const statements = () => printed().split('--> statement-breakpoint');

function cli(...args) {
  // Prisma downloads no engine that a variable names. These commands use neither.
  const engines = {
    PRISMA_SCHEMA_ENGINE_BINARY: process.execPath,
    PRISMA_QUERY_ENGINE_LIBRARY: process.execPath,
  };
  const { status, stdout, stderr } = spawnSync(join(import.meta.dirname, 'node_modules/.bin', tool), args, {
    encoding: 'utf8',
    env: { ...process.env, ...engines },
  });
  const output = stdout + stderr;
  console.log(output);
  if (/(about to drop|Drift detected)[^]*quorate/.test(output)) console.log('OFFERS TO DROP');
  else if (status !== 0) process.exit(1);
}

const TOOLS = {
  'drizzle-kit'() {
    const core = dialect === 'postgres' ? 'pg' : dialect;
    const model = `import { ${core}Table, ${core === 'mysql' ? 'int' : 'integer as int'}, text } from 'drizzle-orm/${core}-core';
      export const invoice = ${core}Table('invoice', { id: int().primaryKey(), note: text() });`;
    writeFileSync('schema.ts', model);
    const setting = dialect === 'postgres' ? { schemaFilter: ['public'] } : { tablesFilter: ['!quorate_*'] };
    const config = {
      dialect: dialect === 'postgres' ? 'postgresql' : dialect,
      schema: 'schema.ts',
      dbCredentials: { url: dialect === 'sqlite' ? `file:${url}` : url },
      ...(hasSetting && setting),
    };
    writeFileSync('drizzle.config.ts', `export default ${JSON.stringify(config)};`);
    if (command === 'push') {
      // Beside unknown tables, push asks whether a new table is one of them under a new name. So the table is made first.
      cli('generate');
      cli('migrate');
      return cli('push', '--force');
    }
    cli('generate', '--custom', '--name', 'quorate');
    appendFileSync('drizzle/0000_quorate.sql', `\n${printed()}`);
    return cli('migrate');
  },

  prisma() {
    const provider = dialect === 'postgres' ? 'postgresql' : dialect;
    const models = 'model invoice {\n  id Int @id\n  note String?\n}';
    writeFileSync(
      'schema.prisma',
      `datasource db {\n  provider = "${provider}"\n  url = "${dialect === 'sqlite' ? 'file:' : ''}${url}"\n}\n${models}\n`,
    );
    const config = {
      schema: 'schema.prisma',
      engine: 'js',
      experimental: { adapter: true, ...(hasSetting && { externalTables: true }) },
      ...(hasSetting && { tables: { external: tables } }),
    };
    writeFileSync(
      'prisma.config.mjs',
      `import { adapterFor } from '../prisma-adapter.mjs';
      export default { ...${JSON.stringify(config)}, adapter: () => adapterFor('${dialect}', '${url}') };`,
    );
    if (command === 'db push') return cli('db', 'push', '--skip-generate');
    mkdirSync('migrations/0_first', { recursive: true });
    writeFileSync('migrations/0_first/migration.sql', command === 'migrate deploy' ? printed() : 'select 1;');
    if (command === 'migrate deploy') return cli('migrate', 'deploy');
    // A database that has tables needs a baseline.
    cli('migrate', 'resolve', '--applied', '0_first');
    return cli('migrate', 'dev', '--name', 'invoice', '--skip-generate');
  },

  async 'mikro-orm'() {
    const driver = { postgres: 'postgresql', mysql: 'mariadb', sqlite: 'libsql' }[dialect];
    const { MikroORM, EntitySchema } = await import(`@mikro-orm/${driver}`);
    const { Migrator } = await import('@mikro-orm/migrations');
    const properties = { id: { type: 'integer', primary: true }, note: { type: 'text' } };
    const setting = dialect === 'postgres' ? { ignoreSchema: ['quorate'] } : { skipTables: [/^quorate_/] };
    const orm = await MikroORM.init({
      ...(dialect === 'sqlite' ? { dbName: url } : { clientUrl: url }),
      entities: [new EntitySchema({ name: 'invoice', properties })],
      extensions: [Migrator],
      migrations: { emit: 'js' },
      ...(hasSetting && { schemaGenerator: setting }),
    });
    if (command === 'migration:create') {
      await orm.migrator.create();
      const [file] = readdirSync('migrations').filter((name) => name.endsWith('.js'));
      const [up] = readFileSync(join('migrations', file), 'utf8').split('async down');
      if (/drop .*quorate/.test(up)) console.log('OFFERS TO DROP');
      else await orm.schema.update({ safe: true });
    } else await orm.schema.update();
    await orm.close();
  },

  async typeorm() {
    const { DataSource, EntitySchema } = await import('typeorm');
    const columns = { id: { type: 'int', primary: true }, note: { type: 'text' } };
    const source = await new DataSource({
      ...(dialect === 'sqlite' ? { type: 'better-sqlite3', database: url } : { type: dialect, url }),
      entities: [new EntitySchema({ name: 'invoice', columns })],
    }).initialize();
    await (command === 'synchronize' ? source.synchronize() : source.dropDatabase());
    await source.destroy();
  },

  async knex() {
    const { default: knex } = await import('knex');
    const db = knex({
      client: { postgres: 'pg', mysql: 'mysql2', sqlite: 'better-sqlite3' }[dialect],
      connection: dialect === 'sqlite' ? { filename: url } : url,
      useNullAsDefault: true,
    });
    const migration = {
      async up(knex) {
        for (const statement of statements()) await knex.raw(statement);
      },
      down() {},
    };
    const migrationSource = {
      getMigrations: async () => ['quorate'],
      getMigrationName: String,
      getMigration: () => migration,
    };
    await db.migrate.latest({ migrationSource }).finally(() => db.destroy());
  },

  async kysely() {
    const { Kysely, MysqlDialect, PostgresDialect, sql, SqliteDialect } = await import('kysely');
    const { Migrator } = await import('kysely/migration');
    const dialects = {
      postgres: async () =>
        new PostgresDialect({ pool: new (await import('pg')).Pool({ connectionString: url }) }),
      mysql: async () => new MysqlDialect({ pool: (await import('mysql2')).createPool(url) }),
      sqlite: async () => new SqliteDialect({ database: new (await import('better-sqlite3')).default(url) }),
    };
    const db = new Kysely({ dialect: await dialects[dialect]() });
    const quorate = {
      async up(db) {
        for (const statement of statements()) await sql.raw(statement).execute(db);
      },
    };
    const { error } = await new Migrator({
      db,
      provider: { getMigrations: async () => ({ quorate }) },
    }).migrateToLatest();
    await db.destroy();
    if (error !== undefined) throw error;
  },
};

await TOOLS[tool]();

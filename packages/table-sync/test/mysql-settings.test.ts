import { expect, it } from 'vitest';
import { settingObstacles } from '../src/mysql/server.js';

it('refuses a log that MariaDB 12.3 keeps in InnoDB', () => {
  const obstaclesWith = (engine: string | undefined) =>
    settingObstacles({ log_bin: 'ON', binlog_format: 'ROW', binlog_storage_engine: engine });
  expect([undefined, ''].flatMap(obstaclesWith)).toEqual([]);
  expect(obstaclesWith('InnoDB')).toMatchObject([
    { code: 'SOURCE_UNSUITABLE', message: expect.stringContaining('without binlog_storage_engine') },
  ]);
});

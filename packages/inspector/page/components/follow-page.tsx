import type { JSX } from 'preact';
import type { FollowView, PanelView } from '../../src/wire.js';
import { useLive } from '../live.js';
import { Empty } from './empty.js';
import { Heading } from './heading.js';
import { Table } from './table.js';

interface Props {
  readonly panels: readonly PanelView[];
  readonly followed: string;
}

/** The sagas, events and dead letters of one business key. */
export function FollowPage({ panels, followed }: Props): JSX.Element {
  const live = useLive<FollowView>({ follow: followed });
  return (
    <>
      <Heading title={followed} live={live} />
      <p class="about">Everything that has this business key as its id, as its key, or as a value.</p>
      {live.view?.sections.map(({ panel: name, page, error }) => {
        const panel = panels.find((one) => one.name === name);
        return (
          <section key={name}>
            <h2>{name}</h2>
            <div class="card list">
              {panel && page && page.rows.length > 0 ? (
                <Table panel={panel} rows={page.rows} query={{ text: followed }} />
              ) : (
                <Empty>
                  {error === undefined
                    ? (page?.empty ?? 'Nothing belongs to this key.')
                    : `This cannot be read now: ${error}`}
                </Empty>
              )}
              {page?.note !== undefined && <p class="note">{page.note}</p>}
            </div>
          </section>
        );
      })}
    </>
  );
}

export { eventFeed, type EventFeedOptions } from './event-feed.js';
export { createInspector, type Inspector, type InspectorOptions } from './inspector.js';
export { listPanel, type ListPanelOptions } from './list-panel.js';
export type { SourceOptions, Sources } from './sources.js';
export {
  pageFromStart,
  type PageRequest,
  type Panel,
  type PanelAction,
  type PanelPage,
  type PanelRow,
  type TimelineSpan,
} from './panel.js';

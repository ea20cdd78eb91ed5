// For the projects whose files share a thread.
import { dropAsyncContexts } from './async-contexts.js';

dropAsyncContexts();

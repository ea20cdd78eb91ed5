// Another name for `topics --database postgres`.
import './rate-on-servers.js';

// Another name for `topics`.
import './topics.fuzz.js';

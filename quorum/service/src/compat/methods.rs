//! The method names of version 0.1.2.

use super::forward::forward;
use crate::base::client::reply::Reply;
use crate::base::journal::{Journal, NewJournalEvent, Reader};
use crate::base::store::Store;
use crate::disks::driver::Contender;
use crate::membership::leaving::SetAside;
use quorum_arbiter::host::node_files::Places;
use quorum_core::database::Database;
use quorum_core::update::Record;
use serde::Serialize;

forward! {
    impl Journal {
        fn tell(&self, happening: NewJournalEvent) -> u64 = log_event;
        fn news(&self) -> Reader = reader_from_now;
    }
    impl Store {
        fn keep(&mut self, records: &[Record], database: &Database) -> std::io::Result<()>
            = store_records;
    }
    impl Contender {
        fn stand_in_line(&self) = register_only;
        fn look(&self) = request_log_read;
    }
    impl SetAside {
        fn so_far(places: &Places) -> std::io::Result<Self> = record_existing;
    }
}

// The table cannot express generic parameters.

#[doc(hidden)]
impl Reply {
    pub fn look<T: Serialize>(self, find: impl FnOnce() -> T + Send + 'static) {
        self.answer_in_background(find);
    }
}

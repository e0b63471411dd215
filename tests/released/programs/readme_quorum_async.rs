use quorum::election::{Election, Error, State};

async fn record_terms<S: State + 'static>(election: &Election<S>) -> Result<(), Error> {
    loop {
        let leader = election.campaign().await?;
        if leader.commit("a new term", |_| ()).await.is_ok() {
            println!("{}", leader.lost().await);
        }
    }
}

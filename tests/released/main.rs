//! Compiles the programs of the READMEs and examples of release 0.1.6, and runs those that need no
//! input. The files in `programs/` are that release's, so change the libraries instead of them.

#![expect(dead_code, reason = "nothing calls the `main` of an example")]

mod programs {
    mod answering_server;
    mod cluster_aware;
    mod counter_store;
    mod daemon;
    mod embedded_node;
    mod fence;
    mod follower_reads;
    mod job_queue;
    mod leader;
    mod three_nodes;
}

macro_rules! readme {
    ($name:ident) => {
        mod $name {
            include!(concat!("programs/", stringify!($name), ".rs"));

            #[test]
            fn runs() {
                main().unwrap();
            }
        }
    };
}

readme!(readme_qlog);
readme!(readme_quorum);
readme!(readme_scsi);

mod readme_quorum_async {
    include!("programs/readme_quorum_async.rs");
}

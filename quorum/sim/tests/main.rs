//! The simulation tests, built as one binary.

mod absence;
mod cluster_guards;
mod cluster_traces;
mod data_disks;
mod disk_sets;
mod exhaustive;
mod giving_way;
mod guards;
mod instances;
mod large;
mod lost_write_model;
mod migrations;
mod no_aptpl;
mod ordering;
mod power;
mod random;
mod replicated;
mod roll;
mod scripts;
mod seeds;
mod steps;
mod topology;
mod traces;
mod unfenced;
mod whole;
mod worlds;

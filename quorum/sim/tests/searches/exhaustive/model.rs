//! Adapts the small worlds of [`quorum_disk_sim::arbitration::exhaustive`] to the model checker.

use quorum_disk_sim::arbitration::exhaustive::{Action, Scope, World};
use stateright::{Model, Property};

pub(crate) struct SmallWorldModel(pub(crate) Scope);

/// The name of the safety property. A discovery that the model checker reports under this name is a
/// counterexample.
pub(crate) const SAFETY_PROPERTY: &str = "one owner, whom nobody deposes while it lives";

impl Model for SmallWorldModel {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        vec![World::new(&self.0)]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        actions.extend(world.actions(&self.0));
    }

    fn next_state(&self, world: &World, action: Action) -> Option<World> {
        Some(world.after(action, &self.0))
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(SAFETY_PROPERTY, |_, world: &World| {
                world.violated().is_none()
            }),
            Property::sometimes("somebody owns the disk", |_, world: &World| {
                world.has_owner()
            }),
        ]
    }
}

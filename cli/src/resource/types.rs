//! Resource types and their parameters: built-in types, OCF agents and third-party programs.

use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::{HEADING_STYLE, Report};
use qctl_toolkit::common::table::{Column, Table};
use quorum_core::kinds::{Runtime, TypeFacts};
use quorum_resources::kinds::description::{Description, Parameter};
use quorum_resources::kinds::{
    Outcome, Place, ResourceTypeInfo, kinds, look_up_type, ocf, program,
};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{self, Write};

/// A list of resource types with their parameters.
pub(super) struct Types(Vec<Type>);

#[derive(Serialize, JsonSchema)]
struct Type {
    name: String,
    /// A description of the type.
    what: String,
    parameters: Vec<TypeParameter>,
}

#[derive(Serialize, JsonSchema)]
struct TypeParameter {
    name: String,
    /// A description of the parameter.
    what: String,
    /// Whether the parameter is required.
    #[serde(rename = "needed")]
    is_needed: bool,
}

impl Types {
    /// Returns the built-in types.
    pub(super) fn all() -> Self {
        Self(kinds().iter().map(Type::from).collect())
    }

    /// Looks up a built-in type, an agent such as `ocf:heartbeat:nginx`, or a program by its path.
    /// Agents and programs describe themselves.
    pub(super) fn look_up(kind: &str) -> Result<Self, Failure> {
        let described = if kind.starts_with('/') {
            program::describe(kind).and_then(|description| {
                Ok(Type::new(kind, description, look_up_type(program::TYPE)?))
            })
        } else if TypeFacts::of(kind).is_agent() {
            ocf::describe(kind)
                .and_then(|description| Ok(Type::new(kind, description, look_up_type(kind)?)))
        } else {
            look_up_type(kind).map(Type::from)
        };
        let one = described
            .map_err(|why| Failure::new(Exit::NoSuch, why.to_string(), "qctl resource kinds"))?;
        Ok(Self(vec![one]))
    }
}

/// Validates parameters against the OCF agent or third-party program. Accepts any parameters if the
/// agent or program is not installed on this host.
pub(super) fn check_with_program(kind: &str, parameters: &BTreeMap<String, String>) -> Outcome {
    if crate::client::remote::destination().is_some() {
        // This machine's programs and files may differ from those on the nodes.
        return Ok(());
    }
    let mut place = Place::default();
    kind.clone_into(&mut place.kind);
    place.parameters.clone_from(parameters);
    match TypeFacts::of_family(kind).runtime {
        Runtime::Agent => ocf::check(place),
        Runtime::Program => program::check(place),
        Runtime::Monitor => super::command_check::check(parameters),
        Runtime::Worker | Runtime::Systemd | Runtime::Timer | Runtime::Hypervisor => Ok(()),
    }
}

impl Type {
    /// Builds a resource type from the description that an agent or program provides. Appends the
    /// common parameters of the type `like`.
    fn new(name: &str, description: Description, like: &ResourceTypeInfo) -> Self {
        let mut parameters: Vec<TypeParameter> = description
            .parameters
            .into_iter()
            .map(TypeParameter::from)
            .collect();
        parameters.extend(Self::from(like).parameters);
        Self {
            name: name.to_owned(),
            what: description.about,
            parameters,
        }
    }
}

impl From<&ResourceTypeInfo> for Type {
    fn from(about: &ResourceTypeInfo) -> Self {
        let parameters = about.parameters.iter().map(|one| TypeParameter {
            name: one.name.to_owned(),
            what: one.what.to_owned(),
            is_needed: one.is_needed,
        });
        Self {
            name: about.name.to_owned(),
            what: about.what.to_owned(),
            parameters: parameters.collect(),
        }
    }
}

impl From<Parameter> for TypeParameter {
    fn from(description: Parameter) -> Self {
        let mut what = description.about;
        if !description.choice.is_empty() {
            what += &format!("; one of {}", description.choice.join(", "));
        }
        if let Some(default) = &description.default {
            what += &format!("; by default {default}");
        }
        Self {
            name: description.name,
            what,
            is_needed: description.is_required && description.default.is_none(),
        }
    }
}

/// The types of resources that this qctl knows.
#[derive(Serialize, JsonSchema)]
pub(crate) struct TypesDocument<'a> {
    kinds: &'a [Type],
}

impl Report for Types {
    fn schema(&self) -> &'static str {
        "cluster-kinds"
    }

    fn json(&self) -> Value {
        json!(TypesDocument { kinds: &self.0 })
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        for Type {
            name,
            what,
            parameters,
        } in &self.0
        {
            writeln!(page, "{HEADING_STYLE}{name}{HEADING_STYLE:#}  {what}")?;
            let mut table = Table::indented(4, &[Column::FIT]);
            for one in parameters {
                let needed = if one.is_needed { "" } else { " (optional)" };
                table.row(&[&one.name, &format!("{}{needed}", one.what)]);
            }
            table.write(page)?;
        }
        Ok(())
    }
}

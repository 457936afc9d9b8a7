//! Generates Rust code from the `.proto` files with protox, so that `protoc` is not needed. Also lists all
//! numbers and names in them, for the comparison with released versions in `src/released.rs`.

use std::collections::BTreeSet;
use std::error::Error;
use std::path::Path;
use std::{env, fs};

use protox::Compiler;
use protox::prost_reflect::DescriptorPool;

const FILES: [&str; 15] = [
    "x2go/broker/v1/agent.proto",
    "x2go/broker/v1/authservice.proto",
    "x2go/broker/v1/ca.proto",
    "x2go/broker/v1/farm.proto",
    "x2go/broker/v1/gossip.proto",
    "x2go/broker/v1/login_proof.proto",
    "x2go/broker/v1/peer.proto",
    "x2go/broker/v1/policy.proto",
    "x2go/broker/v1/problem.proto",
    "x2go/broker/v1/replica.proto",
    "x2go/broker/v1/screen.proto",
    "x2go/broker/v1/sign_on.proto",
    "x2go/broker/v1/step.proto",
    "x2go/broker/v1/tunnel.proto",
    "x2go/operator/v1/operator.proto",
];
const JSON: &str = "#[derive(serde::Serialize, serde::Deserialize)] #[serde(default)]";

fn main() -> Result<(), Box<dyn Error>> {
    for file in FILES {
        println!("cargo:rerun-if-changed={file}");
    }
    let mut compiler = Compiler::new(["."])?;
    compiler
        .include_source_info(true)
        .include_imports(true)
        .open_files(FILES)?;
    let numbers = Vec::from_iter(numbers(&compiler.descriptor_pool())).join("\n") + "\n";
    let output = env::var_os("OUT_DIR").ok_or("cargo sets OUT_DIR")?;
    fs::write(Path::new(&output).join("numbers"), numbers)?;
    tonic_prost_build::configure()
        .codec_path("crate::codec::SmallBuffers")
        // Contains a password.
        .skip_debug([".x2go.broker.v1.PamQuestion"])
        // Contains the secret of a token.
        .skip_debug([".x2go.broker.v1.JoinRequest"])
        // Contains the cookie of a session.
        .skip_debug([".x2go.broker.v1.ScreenRequest"])
        // Contain an authorization code and the client secret.
        .skip_debug([
            ".x2go.broker.v1.SignOnCallback",
            ".x2go.broker.v1.OidcRequest",
        ])
        .bytes(".x2go.broker.v1.Frame.payload")
        .bytes(".x2go.broker.v1.Relayed.data")
        // For `x2gobrokerctl --json`.
        .type_attribute(".x2go.operator.v1", "#[derive(serde::Serialize)]")
        .field_attribute(
            ".x2go.operator.v1.CheckLoginRequest.proof",
            "#[serde(skip)]",
        )
        .type_attribute(
            ".x2go.operator.v1.EventKind",
            "#[derive(serde::Deserialize)] #[serde(rename_all = \"kebab-case\")]",
        )
        .type_attribute(
            ".x2go.broker.v1.AttemptStage",
            "#[derive(serde::Serialize, serde::Deserialize)] #[serde(rename_all = \"kebab-case\")]",
        )
        .field_attribute(".x2go.operator.v1.Event.kind", "#[serde(skip)]")
        .field_attribute(".x2go.operator.v1.Event.stage", "#[serde(skip)]")
        .field_attribute(".x2go.operator.v1.Event.is_resume", "#[serde(skip)]")
        .field_attribute(".x2go.operator.v1.Event.is_over_ssh", "#[serde(skip)]")
        .field_attribute(".x2go.operator.v1.CheckLoginResponse.ssh", "#[serde(skip)]")
        .field_attribute(
            ".x2go.operator.v1.CheckLoginResponse.admits_ssh_users",
            "#[serde(skip)]",
        )
        .type_attribute(".x2go.broker.v1.Problem", JSON)
        // For `x2gobroker-setup --export`.
        .type_attribute(".x2go.broker.v1.PamPolicy", JSON)
        .type_attribute(".x2go.broker.v1.PamFactor", JSON)
        .type_attribute(".x2go.broker.v1.StepResult", "#[derive(serde::Serialize)]")
        .compile_fds(compiler.file_descriptor_set())?;
    Ok(())
}

/// Returns a line for each field, value of an enum, reserved number and method.
fn numbers(all: &DescriptorPool) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    for message in all.all_messages() {
        let name = message.full_name();
        for field in message.fields() {
            let (number, kind) = (field.number(), field.kind());
            let cardinality = match (field.cardinality(), field.supports_presence()) {
                (protox::prost_reflect::Cardinality::Repeated, _) => "repeated ",
                (_, true) => "optional ",
                (_, false) => "",
            };
            lines.insert(format!(
                "{name} {number} {cardinality}{kind:?} {}",
                field.name()
            ));
        }
        for number in message.reserved_ranges().flatten() {
            lines.insert(format!("{name} {number} reserved"));
        }
    }
    for values in all.all_enums() {
        let name = values.full_name();
        for value in values.values() {
            lines.insert(format!("{name} {} {}", value.number(), value.name()));
        }
        for number in values.reserved_ranges().flatten() {
            lines.insert(format!("{name} {number} reserved"));
        }
    }
    for method in all
        .services()
        .flat_map(|service| service.methods().collect::<Vec<_>>())
    {
        let stream = |is_stream: bool| if is_stream { "stream " } else { "" };
        lines.insert(format!(
            "{}({}{}) {}{}",
            method.full_name(),
            stream(method.is_client_streaming()),
            method.input().full_name(),
            stream(method.is_server_streaming()),
            method.output().full_name(),
        ));
    }
    lines
}

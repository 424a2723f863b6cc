//! The descriptors of the services on the gRPC port.

use std::{collections::BTreeMap, iter};

use prost::{DecodeError, Message as _};
use prost_types::{
    DescriptorProto, EnumDescriptorProto, EnumValueDescriptorProto, FileDescriptorProto,
    FileDescriptorSet, field_descriptor_proto::Type,
};
use weir_gate_core::descriptors::Unit;

const COMPILED: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/schema.bin"));
const ENVOY_PACKAGE: &str = "envoy.service.ratelimit.v3";

/// The `.proto` files of all services, with their imports.
#[derive(Default)]
pub(super) struct Schema {
    files: Vec<FileDescriptorProto>,
    /// The index in `files` for the full name of each service, method, message, field and enum.
    symbols: BTreeMap<String, usize>,
}

impl Schema {
    pub(super) fn load() -> Result<Self, DecodeError> {
        let mut schema = Self::default();
        for mut file in FileDescriptorSet::decode(COMPILED)?.file {
            if file.package() == ENVOY_PACKAGE {
                file.message_type.iter_mut().for_each(declare_as_envoy);
            }
            for service in &file.service {
                let scope = schema.add_symbol(file.package(), service.name());
                for method in &service.method {
                    schema.add_symbol(&scope, method.name());
                }
            }
            schema.add_types(file.package(), &file.message_type, &file.enum_type);
            schema.files.push(file);
        }
        Ok(schema)
    }

    fn add_types(
        &mut self,
        scope: &str,
        messages: &[DescriptorProto],
        enums: &[EnumDescriptorProto],
    ) {
        for message in messages {
            let scope = self.add_symbol(scope, message.name());
            for field in &message.field {
                self.add_symbol(&scope, field.name());
            }
            self.add_types(&scope, &message.nested_type, &message.enum_type);
        }
        for enumeration in enums {
            self.add_symbol(scope, enumeration.name());
        }
    }

    /// Adds a symbol of the next file, and returns its full name.
    fn add_symbol(&mut self, scope: &str, name: &str) -> String {
        let symbol = format!("{scope}.{name}");
        self.symbols.insert(symbol.clone(), self.files.len());
        symbol
    }

    /// Returns the full names of all services.
    pub(super) fn services(&self) -> impl Iterator<Item = String> {
        self.files.iter().flat_map(|file| {
            let services = file.service.iter();
            services.map(|service| format!("{}.{}", file.package(), service.name()))
        })
    }

    pub(super) fn file(&self, name: &str) -> Option<&FileDescriptorProto> {
        self.files.iter().find(|file| file.name() == name)
    }

    pub(super) fn file_with(&self, symbol: &str) -> Option<&FileDescriptorProto> {
        self.files.get(*self.symbols.get(symbol)?)
    }

    /// Encodes a file, and then all that it imports.
    pub(super) fn encode_with_imports(&self, file: &FileDescriptorProto) -> Vec<Vec<u8>> {
        let imports = file.dependency.iter().filter_map(|name| self.file(name));
        let imports = imports.flat_map(|import| self.encode_with_imports(import));
        iter::once(file.encode_to_vec()).chain(imports).collect()
    }
}

/// Restores Envoy's types of the fields that Weir reads more loosely. The bytes on the wire are the same,
/// but a client would take values as Base64 and show units as numbers.
fn declare_as_envoy(message: &mut DescriptorProto) {
    let name = message.name().to_owned();
    for field in &mut message.field {
        match (field.name(), field.r#type()) {
            ("value", Type::Bytes) => field.set_type(Type::String),
            ("unit", Type::Int32) => {
                field.set_type(Type::Enum);
                field.type_name = Some(format!(".{ENVOY_PACKAGE}.{name}.Unit"));
                message.enum_type.push(units());
            }
            _ => {}
        }
    }
}

fn units() -> EnumDescriptorProto {
    let known = (1..).map_while(Unit::from_number).map(Unit::name);
    let values = iter::once("UNKNOWN").chain(known).zip(0..);
    let values = values.map(|(name, number)| EnumValueDescriptorProto {
        name: Some(name.to_owned()),
        number: Some(number),
        options: None,
    });
    EnumDescriptorProto {
        name: Some("Unit".to_owned()),
        value: values.collect(),
        ..EnumDescriptorProto::default()
    }
}

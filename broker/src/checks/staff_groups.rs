//! Whether a server takes orders from the groups that the operator page admits.

use proto::v1::StaffGroups;
use proto::{Code, NodeId, Problem, StaffRole, is_same_in_any_case, reason_line};

use crate::access::GroupName;
use crate::config::OperatorsConfig;

pub(super) fn compare(page: &OperatorsConfig, node: &NodeId, groups: &StaffGroups) -> Vec<Problem> {
    let roles = [
        (StaffRole::Operator, "operators", &groups.operators),
        (StaffRole::HelpDesk, "help_desk", &groups.help_desk),
    ];
    let differing = roles.into_iter().filter_map(|(role, key, on_server)| {
        let on_page = page.group_of(role).map_or("", GroupName::as_str);
        let describe = |group: &str| match group {
            "" => "no group".to_owned(),
            group => format!("the group {}", reason_line(group)),
        };
        (!is_same_in_any_case(on_page, on_server)).then(|| {
            let (on_server, on_page) = (describe(on_server), describe(on_page));
            let text = format!("this server names {on_server}, but the operator page {on_page}");
            Problem {
                key: Some(key.to_owned()),
                ..Problem::new(Code::GroupsDiffer, text).on_host(node.as_str())
            }
        })
    });
    differing.collect()
}

#[cfg(test)]
mod tests {
    use super::{GroupName, NodeId, OperatorsConfig, StaffGroups, compare};

    #[test]
    fn each_role_needs_the_same_group_on_both_sides() {
        for (on_page, on_server, expected) in [
            (["ops", ""], ["Ops", ""], ""),
            (["ops", "desk"], ["ops", "desk"], ""),
            (["ops", "desk"], ["ops", ""], "help_desk"),
            (["ops", ""], ["ops", "desk"], "help_desk"),
            (["ops", "desk"], ["desk", "ops"], "operators help_desk"),
        ] {
            let page = OperatorsConfig {
                group: GroupName::parse(on_page[0]).unwrap(),
                help_desk: GroupName::parse(on_page[1]).ok(),
                bind: ([127, 0, 0, 1], 0).into(),
            };
            let [operators, help_desk] = on_server.map(str::to_owned);
            let groups = StaffGroups {
                operators,
                help_desk,
            };
            let found = compare(&page, &NodeId::parse("s1").unwrap(), &groups);
            let keys = Vec::from_iter(found.into_iter().filter_map(|problem| problem.key));
            assert_eq!(keys.join(" "), expected, "{on_page:?} {on_server:?}");
        }
    }
}
